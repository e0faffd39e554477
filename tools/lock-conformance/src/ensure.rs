//! [`CaseResult`] and [`ensure!`]: how a case fails.

use crate::factory::Failure;

/// The result of a case: `Err` says which promise the store broke.
pub(crate) type CaseResult = Result<(), Failure>;

/// Evaluates to a [`CaseResult`] that is an error unless the condition holds.
macro_rules! check {
    ($holds:expr, $($text:tt)+) => {
        match $holds {
            true => $crate::ensure::CaseResult::Ok(()),
            false => Err(format!("{} ({}:{})", format_args!($($text)+), file!(), line!()).into()),
        }
    };
}

/// Fails the case unless the condition holds.
macro_rules! ensure {
    ($($arguments:tt)+) => {
        $crate::ensure::check!($($arguments)+)?
    };
}

pub(crate) use {check, ensure};
