//! Trials whose clients are tasks of the test process.

use libtest_mimic::Trial;

/// Makes a trial that runs `scenario` on a new runtime, and fails if it panics.
pub(crate) fn trial<F: Future<Output = ()>>(title: String, scenario: impl FnOnce() -> F + Send + 'static) -> Trial {
    Trial::test(title, move || {
        tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(scenario());
        Ok(())
    })
}
