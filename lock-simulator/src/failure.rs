//! [`Failure`]: the first panic of a run.
//!
//! Both tokio and the engine catch panics, so a failed assertion in a task or a store would go unnoticed. A panic hook
//! sees them all.

use std::cell::RefCell;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

use tokio::time::Instant;

pub(crate) struct Failure {
    pub(crate) message: String,
    /// The file and line of the assertion.
    pub(crate) location: String,
    pub(crate) at: Instant,
}

thread_local! {
    /// The panics of the run on this thread, if there is a run.
    static PANICS: RefCell<Option<Vec<Failure>>> = const { RefCell::new(None) };
}

/// Calls `run`, and returns the first panic on this thread instead of printing it.
pub(crate) fn capture(run: impl FnOnce()) -> Option<Failure> {
    static HOOK: Once = Once::new();
    HOOK.call_once(install_hook);
    PANICS.set(Some(Vec::new()));
    let result = panic::catch_unwind(AssertUnwindSafe(run));
    let failure = PANICS.take().unwrap().into_iter().next();
    assert!(result.is_ok() || failure.is_some(), "the hook missed a panic");
    failure
}

fn install_hook() {
    let previous = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        PANICS.with_borrow_mut(|panics| {
            let Some(panics) = panics else { return previous(info) };
            let payload = info.payload();
            let message = match payload.downcast_ref::<String>() {
                Some(message) => message.as_str(),
                None => payload.downcast_ref::<&str>().copied().unwrap_or("a panic without a message"),
            };
            let location = info.location().map(ToString::to_string).unwrap_or_default();
            panics.push(Failure { message: message.to_owned(), location, at: Instant::now() });
        });
    }));
}
