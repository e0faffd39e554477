//! Runs the code of the README.

use std::env;
use std::process::Command;

const README: &str = include_str!("../README.md");
/// Set in the child process, which runs in a temporary directory because the README's paths are relative.
const CHILD_VARIABLE: &str = "LEASEHOLD_TEST_README";

#[tokio::main]
async fn main() -> leasehold::Result<()> {
    let locks = leasehold::connect("sqlite:locks.db").await?;
    // Waits for the lock, renews it while the work runs, and releases it.
    locks.lock("report").run(async |_guard| println!("I hold the lock")).await
}

async fn report() -> Result<(), Box<dyn std::error::Error>> {
    let config: leasehold::Config = toml::from_str("locks.reports.url = 'sqlite:app.db'")?; // or 'redis://10.0.0.1'
    let locks = config.connect(&leasehold::registry(), "reports")?.await?;
    locks.lock("nightly").run(async |_guard| println!("cancelled if the lease is lost")).await?;
    Ok(())
}

async fn compare() -> leasehold::Result<()> {
    for (url, keeps_token_order) in [("memory:", false), ("sqlite:test.db", true)] {
        let mut tokens = Vec::new();
        for _start in 0..2 {
            let locks = leasehold::connect(url).await?;
            tokens.push(locks.lock("nightly").run(async |guard| guard.token_if_any().cloned()).await?);
        }
        assert_eq!(tokens[0] < tokens[1], keeps_token_order, "{url}");
    }
    Ok(())
}

fn rust_blocks() -> Vec<&'static str> {
    let blocks = README.split("```").skip(1).step_by(2);
    blocks.filter_map(|block| block.strip_prefix("rust")).collect()
}

fn lines(code: &str) -> Vec<&str> {
    code.trim().lines().map(str::trim).collect()
}

#[test]
fn readme_shows_only_tested_code() {
    let tested = lines(include_str!("readme.rs"));
    let blocks = rust_blocks();
    assert_eq!(blocks.len(), 3);
    for block in blocks {
        let shown = lines(block);
        assert!(tested.windows(shown.len()).any(|window| window == shown), "tests/readme.rs lacks {block}");
    }
}

#[test]
fn readme_code_runs() {
    if env::var_os(CHILD_VARIABLE).is_some() {
        main().unwrap();
        let runtime = tokio::runtime::Runtime::new().unwrap();
        runtime.block_on(report()).unwrap();
        runtime.block_on(compare()).unwrap();
        return;
    }

    let directory = tempfile::tempdir().unwrap();
    let mut child = Command::new(env::current_exe().unwrap());
    child.args(["--exact", "readme::readme_code_runs", "--nocapture"]).env(CHILD_VARIABLE, "1");
    child.env("LEASEHOLD_LOCKS_REPORTS_URL", "sqlite:swapped.db");
    let output = child.current_dir(&directory).output().unwrap();
    assert!(output.status.success(), "{output:?}");

    assert!(String::from_utf8_lossy(&output.stdout).contains("I hold the lock"), "{output:?}");
    assert!(directory.path().join("locks.db").exists());
    assert!(directory.path().join("swapped.db").exists());
    assert!(!directory.path().join("app.db").exists(), "the variable did not replace the profile's store");
}
