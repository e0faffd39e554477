//! [`run`] and [`run_each`]: the main function of a store's test file.

use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use libtest_mimic::{Arguments, Trial};

use crate::case::Case;
use crate::cases;
use crate::factory::Factory;
use crate::report::Verdict;
use crate::suite::Suite;

/// Runs every case that applies to the store as a named test, and prints how many do not apply.
/// It also prints a line that starts with `INCONCLUSIVE` for each attempt that missed a precondition.
///
/// It takes the arguments that `cargo test` passes (filters, `--list`, `--exact`, `--test-threads`).
/// The number of cases that run at a time is `--test-threads`, or `RUST_TEST_THREADS`, or four.
pub fn run(factory: impl Factory) -> ExitCode {
    run_trials(trials("", Arc::new(factory)))
}

/// Like [`run`], for a store with several configurations. The cases of each are named
/// `configuration::group::case`.
pub fn run_each(configurations: impl IntoIterator<Item = (&'static str, Arc<dyn Factory>)>) -> ExitCode {
    run_trials(configurations.into_iter().flat_map(|(name, factory)| trials(name, factory)).collect())
}

fn run_trials(trials: Vec<Trial>) -> ExitCode {
    let mut arguments = Arguments::from_args();
    let from_environment = std::env::var("RUST_TEST_THREADS").ok().and_then(|threads| threads.parse().ok());
    arguments.test_threads.get_or_insert(from_environment.unwrap_or(4));
    libtest_mimic::run(&arguments, trials).exit_code()
}

fn trials(configuration: &str, factory: Arc<dyn Factory>) -> Vec<Trial> {
    let named = |name: &str| match configuration {
        "" => name.to_owned(),
        _ => format!("{configuration}::{name}"),
    };
    let suite = Arc::new(Suite::from_factory(factory));
    let capabilities = match suite.probe() {
        Ok(capabilities) => capabilities,
        // A store that cannot be opened fails the run: its cases are not skipped.
        Err(error) => {
            let failed = move || Err(format!("the store cannot be deployed and opened: {error}").into());
            return vec![Trial::test(named("deployment"), failed)];
        }
    };
    let (cases, inapplicable): (Vec<_>, Vec<_>) =
        cases::all().partition(|case| case.skip_reason(&capabilities).is_none());
    eprintln!("{}: {} cases do not apply to this store", named("conformance"), inapplicable.len());
    let trial = |case: &'static Case| {
        let (suite, name) = (suite.clone(), named(case.name));
        Trial::test(name.clone(), move || {
            let outcome = suite.run_case(case, &capabilities, &AtomicBool::new(false)).ok_or("the run was stopped")?;
            eprint!("{}", outcome.inconclusive_lines(&name));
            match outcome.verdict {
                Verdict::Failed(why) => Err(why.into()),
                Verdict::Passed | Verdict::Ignored(_) => Ok(()),
            }
        })
    };
    cases.into_iter().map(trial).collect()
}
