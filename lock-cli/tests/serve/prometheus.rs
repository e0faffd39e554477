//! The metrics and the alert rules, as Prometheus reads them.

use std::fs::{self, File};
use std::process::{Command, Stdio};

use crate::serve::fixture::{MARKUP, Store, sample};

fn promtool(args: &[&str], input: impl Into<Stdio>) {
    let mut command = Command::new("promtool");
    command.args(args).current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/prometheus")).stdin(input);
    let output = command.output().expect("promtool is installed by ./test.sh --install --full");
    let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "promtool {args:?}:\n{text}");
}

#[test]
#[ignore = "full tier"]
fn alerts_fire_when_they_should() {
    promtool(&["check", "rules", "serve-alerts.yml"], Stdio::null());
    promtool(&["test", "rules", "serve-alerts.test.yml"], Stdio::null());
}

#[test]
fn alerts_use_only_metrics_that_the_server_has() {
    let source = include_str!("../../src/serve/metrics.rs");
    let rules = include_str!("../../../examples/prometheus/serve-alerts.yml");
    let words = rules.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let used: Vec<_> = words.filter(|word| word.starts_with("leasehold_")).collect();
    assert!(!used.is_empty() && used.iter().all(|name| source.contains(&format!("\"{name}\""))), "{used:?}");
}

#[test]
#[ignore = "full tier"]
fn prometheus_accepts_the_metrics() {
    let store = Store::sqlite();
    store.run_job(MARKUP, "true");
    let server = store.serve(&[]);
    let metrics = server.wait_for("/metrics", |metrics| sample(metrics, "leasehold_store_up") == Some(1.0));
    fs::write(store.path("metrics"), metrics.body).unwrap();
    promtool(&["check", "metrics"], File::open(store.path("metrics")).unwrap());
}
