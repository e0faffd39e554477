//! Runs each example in a child process. They are modules of this program, so that the stores are linked only once.

use std::collections::BTreeSet;
use std::env;
use std::process::{Command, ExitCode, Termination};

use libtest_mimic::{Arguments, Failed, Trial};

/// Set in the child process: the example that it runs. An example reads its own arguments.
const EXAMPLE_VARIABLE: &str = "LEASEHOLD_TEST_EXAMPLE";

macro_rules! examples {
    ($($name:ident: $path:literal,)+) => {
        $(
            #[path = $path]
            mod $name;
        )+

        const EXAMPLES: &[(&str, fn() -> ExitCode)] = &[$((stringify!($name), || $name::main().report())),+];
    };
}

examples! {
    accounts: "../examples/accounts.rs",
    axum_service: "../examples/axum_service/main.rs",
    billing: "../examples/billing/main.rs",
    cache: "../examples/cache/main.rs",
    compare_stores: "../examples/compare_stores.rs",
    cron: "../examples/cron.rs",
    custom_backend: "../examples/custom_backend.rs",
    custom_store: "../examples/custom_store.rs",
    fenced_write: "../examples/fenced_write.rs",
    http_fence: "../examples/http_fence.rs",
    job_queue: "../examples/job_queue.rs",
    leader: "../examples/leader.rs",
    lost_lock: "../examples/lost_lock.rs",
    metrics: "../examples/metrics.rs",
    migrate: "../examples/migrate.rs",
    own_pool: "../examples/own_pool.rs",
    profiles: "../examples/profiles.rs",
    quickstart: "../examples/quickstart.rs",
    read_write: "../examples/read_write.rs",
    service: "../examples/service.rs",
    shards: "../examples/shards/main.rs",
    threads: "../examples/threads.rs",
    unlock_by_id: "../examples/unlock_by_id.rs",
    worker_pool: "../examples/worker_pool.rs",
    wrapping_store: "../examples/wrapping_store.rs",
}

fn main() -> ExitCode {
    if let Ok(wanted) = env::var(EXAMPLE_VARIABLE) {
        let (_, main) = EXAMPLES.iter().find(|(name, _)| *name == wanted).expect("a listed example");
        return main();
    }
    let mut trials: Vec<_> = EXAMPLES.iter().map(|(name, _)| Trial::test(*name, || run(name))).collect();
    trials.push(Trial::test("every_example_is_listed", every_example_is_listed));
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}

fn run(name: &str) -> Result<(), Failed> {
    let output = Command::new(env::current_exe()?).env(EXAMPLE_VARIABLE, name).output()?;
    if output.status.success() {
        return Ok(());
    }
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(format!("{}\n{stdout}{stderr}", output.status).into())
}

fn every_example_is_listed() -> Result<(), Failed> {
    let mut found = BTreeSet::new();
    for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/examples"))? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "rs") || path.join("main.rs").exists() {
            found.extend(path.file_stem().map(|name| name.to_string_lossy().into_owned()));
        }
    }
    let listed: BTreeSet<_> = EXAMPLES.iter().map(|(name, _)| (*name).to_owned()).collect();
    assert_eq!(found, listed);
    Ok(())
}
