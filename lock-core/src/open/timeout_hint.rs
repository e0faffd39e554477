//! [`TimeoutHint`]: the remedy for a timeout of a server that has answered before.

use std::cell::RefCell;
use std::sync::{Arc, Mutex};

use crate::types::sync::locked;

tokio::task_local! {
    /// The hint of the store that this task is opening.
    static OPENING: RefCell<TimeoutHint>;
}

/// What to check after a timeout. A store sets it once a server has answered, which shows that the address is right.
///
/// The core's time limits can end a call before the store's own do, so the store's error cannot carry the remedy.
/// Clones share the text.
#[derive(Clone, Debug, Default)]
pub struct TimeoutHint(Arc<Mutex<Option<String>>>);

impl TimeoutHint {
    /// Creates an empty hint. If this task is [connecting](crate::Connect), the hint also applies to that timeout.
    pub fn register() -> TimeoutHint {
        let hint = TimeoutHint::default();
        // A store can also be opened directly, without a time limit.
        let _ = OPENING.try_with(|registered| registered.replace(hint.clone()));
        hint
    }

    /// Replaces the text.
    pub fn set(&self, text: impl Into<String>) {
        *locked(&self.0) = Some(text.into());
    }

    /// Returns the text, or `None` if no server has answered yet.
    pub fn get(&self) -> Option<String> {
        locked(&self.0).clone()
    }

    /// Runs `opening`, and also returns the text of the hint that it has registered.
    pub(crate) async fn collect<T>(opening: impl Future<Output = T>) -> (T, Option<String>) {
        let collecting = async {
            let opened = opening.await;
            let text = OPENING.with(|registered| registered.borrow().get());
            (opened, text)
        };
        OPENING.scope(RefCell::default(), collecting).await
    }
}
