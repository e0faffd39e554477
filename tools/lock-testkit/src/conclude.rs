//! Repeats a test whose precondition was missed.

use std::io::Write;

const MAX_ATTEMPTS: u32 = 5;

/// An attempt that shows nothing, because a precondition was missed: for example, a lease had expired by the test's
/// own clock. The text names the precondition and the measured value.
///
/// A violation of safety or order is never inconclusive. Assert it, so that the test fails at once.
#[derive(Debug)]
pub struct Inconclusive(pub String);

/// Repeats `attempt` while it is inconclusive, and prints each reason for `./test.sh` to count.
///
/// # Panics
///
/// If five attempts are inconclusive.
#[track_caller]
pub fn conclude<T>(mut attempt: impl FnMut() -> Result<T, Inconclusive>) -> T {
    let mut attempts = 0;
    loop {
        match attempt() {
            Ok(output) => return output,
            Err(reason) => report(&mut attempts, &reason, std::io::stderr()),
        }
    }
}

/// The async form of [`conclude`].
///
/// # Panics
///
/// If five attempts are inconclusive.
pub async fn conclude_async<T>(mut attempt: impl AsyncFnMut() -> Result<T, Inconclusive>) -> T {
    let mut attempts = 0;
    loop {
        match attempt().await {
            Ok(output) => return output,
            Err(reason) => report(&mut attempts, &reason, std::io::stderr()),
        }
    }
}

/// Writes to the stream itself, because the harness hides what a passing test prints with `eprintln!`.
#[track_caller]
fn report(attempts: &mut u32, Inconclusive(reason): &Inconclusive, mut output: impl Write) {
    *attempts += 1;
    let line = format!("INCONCLUSIVE {}: {reason}\n", std::thread::current().name().unwrap_or("test"));
    _ = output.write_all(line.as_bytes());
    assert!(*attempts < MAX_ATTEMPTS, "no conclusion in {MAX_ATTEMPTS} attempts; the last: {reason}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inconclusive_attempt_is_printed_with_the_test_name() {
        let mut output = Vec::new();
        report(&mut 0, &Inconclusive("too slow".into()), &mut output);
        let line = String::from_utf8(output).unwrap();
        assert!(line.starts_with("INCONCLUSIVE ") && line.ends_with("with_the_test_name: too slow\n"), "{line}");
    }

    #[test]
    #[should_panic = "no conclusion in 5 attempts; the last: too slow"]
    fn test_that_never_concludes_fails() {
        let mut attempts = 0;
        for _ in 0..MAX_ATTEMPTS {
            report(&mut attempts, &Inconclusive("too slow".into()), std::io::sink());
        }
    }
}
