//! [`Refusal`]: why a server did not answer a probe, and what the user can do about it.

use lock_core::{Error, ErrorKind, Fact};

/// The answer to a probe, or the reason why there is none.
pub type Probed<T> = Result<T, Refusal>;

/// Why a server did not answer a probe.
#[derive(Clone, Debug)]
pub struct Refusal {
    /// The server's message, or what is wrong with its reply.
    pub text: String,
    /// The user lacks a privilege. Otherwise the server lacks a feature, and no grant would help.
    pub is_denied: bool,
}

impl Refusal {
    /// The refusal of a probe that failed with `error`.
    pub fn of(error: &Error) -> Refusal {
        Refusal { text: crate::error::server_message(error), is_denied: error.kind() == ErrorKind::Denied }
    }

    /// The refusal of a server that ran the probe, but left out what it asked for.
    pub fn incomplete_reply() -> Refusal {
        Refusal { text: "the reply lacks a value".to_owned(), is_denied: false }
    }

    /// The fact that this refusal leaves unknown. Its remedy is to `declare` the fact, or after a denial, to `grant`
    /// the privilege.
    pub fn unknown_fact(&self, code: &'static str, reason: &str, grant: &str, declare: &str) -> Fact {
        let remedy = if self.is_denied { format!("{grant}, or {declare}") } else { declare.to_owned() };
        Fact::unknown(code, format!("{reason} ({})", self.text), remedy)
    }
}
