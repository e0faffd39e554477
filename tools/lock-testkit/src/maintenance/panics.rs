//! [`in_product`]: records panics that a background task would swallow.

use std::panic;
use std::sync::{Mutex, Once};

use lock_core::kit::locked;

/// The location and message of each panic outside test code since the first call, in any test of this process.
pub(super) fn in_product() -> Vec<String> {
    static PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let report = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            let file = panic.location().map_or("", |location| location.file());
            let is_in_test = file.contains("tests/") || file.contains("lock-testkit");
            // The core detects a runtime without timers by catching tokio's panic, and another test may use one.
            let is_probe = file.ends_with("runtime.rs") && panic.to_string().contains("timers are disabled");
            if !is_in_test && !is_probe {
                // The report of a background thread goes to the captured output of the test that started the thread.
                locked(&PANICS).push(panic.to_string());
            }
            report(panic);
        }));
    });
    locked(&PANICS).clone()
}
