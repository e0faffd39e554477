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
fn each_alert_links_to_its_section_of_the_guide() {
    let guide = include_str!("../../../docs/guides/operators.md");
    let headings = guide.lines().filter_map(|line| line.strip_prefix("### "));
    let anchors: Vec<_> = headings.map(|heading| heading.to_lowercase().replace(' ', "-")).collect();
    let rules = include_str!("../../../examples/prometheus/serve-alerts.yml");
    for alert in rules.split("- alert: ").skip(1) {
        let link = alert.lines().find_map(|line| line.trim().strip_prefix("runbook_url: docs/guides/operators.md#"));
        assert!(link.is_some_and(|link| anchors.iter().any(|anchor| anchor == link)), "{alert}");
    }
}

#[test]
fn every_metric_is_documented() {
    let source = include_str!("../../src/serve/metrics.rs");
    let manual = include_str!("../../../docs/reference/metrics.md");
    for name in source.split('"').filter(|text| text.starts_with("leasehold_")) {
        assert!(manual.contains(&format!("`{name}`")), "{name} is not documented");
    }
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
