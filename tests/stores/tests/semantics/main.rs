//! Runs the scenarios of `docs/reference/semantics.md` on every store, and compares the outcomes with the table there,
//! so that the table cannot drift.
//!
//! Run with `cargo test -p store-tests --test semantics`. Add `-- --include-ignored` for every scenario on every
//! deployment, which is slow.

#![allow(clippy::unwrap_used, reason = "a test that cannot continue should panic")]

mod holder;
mod scenarios;
mod table;
mod verdict;

use std::process::ExitCode;

use libtest_mimic::{Arguments, Failed, Trial};

use crate::scenarios::{SCENARIOS, Scenario};
use crate::table::Table;
use store_tests::fixture::{FIXTURES, Fixture, Needs};

/// The scenarios that run on every server outside the full tier: a paused, a killed and a cut-off
/// holder, a lost reply, and a restart.
const CORE_SCENARIOS: [u32; 5] = [1, 6, 7, 12, 14];

fn main() -> ExitCode {
    if holder::is_child() {
        return holder::child();
    }
    let table = Table::read();
    let mut trials = vec![Trial::test("the page has exactly the scenarios and deployments that are run", {
        let table = table.clone();
        move || {
            let scenarios: Vec<_> = SCENARIOS.iter().map(|scenario| (scenario.number, scenario.what)).collect();
            table.has_only(&scenarios, &FIXTURES.iter().map(|fixture| fixture.name).collect::<Vec<_>>())
        }
    })];
    for scenario in SCENARIOS {
        for fixture in FIXTURES {
            let expected = table.cell(scenario.number, fixture.name);
            if expected.as_deref() == Some("–") {
                continue;
            }
            let title = format!("{} on {}: {}", scenario.number, fixture.name, scenario.what);
            let trial = Trial::test(title, move || run(scenario, fixture, expected.as_deref()));
            let lacks_root = scenario.needs == Needs::Disk && !lock_testkit::may_use_root();
            let is_quick = CORE_SCENARIOS.contains(&scenario.number) || ["memory", "sqlite"].contains(&fixture.name);
            trials.push(trial.with_ignored_flag(fixture.is_variant || !is_quick || lacks_root));
        }
    }
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}

fn run(scenario: &Scenario, fixture: &Fixture, expected: Option<&str>) -> Result<(), Failed> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let verdict = runtime.block_on(async {
        let deployment = fixture.make(scenario.needs);
        deployment.init().await;
        (scenario.run)(deployment).await
    });
    let expected = expected.unwrap_or("missing");
    if verdict.letter() == expected {
        return Ok(());
    }
    Err(format!("the outcome was {} ({verdict:?}), but the table says {expected}", verdict.letter()).into())
}
