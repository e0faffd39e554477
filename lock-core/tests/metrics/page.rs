//! The metrics page, the dashboard and the alert rules match the emitted metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

use lock_core::{Fence, Locks, MemoryStore};
use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};

/// A metric's kind, unit and labels.
type Description = (&'static str, String, BTreeSet<String>);

/// Notes which metrics are described and registered.
#[derive(Default)]
struct Notes {
    described: Mutex<BTreeMap<String, (&'static str, String)>>,
    registered: Mutex<BTreeMap<String, BTreeSet<String>>>,
}

impl Notes {
    fn describe(&self, kind: &'static str, name: &KeyName, unit: Option<Unit>, text: &SharedString) {
        assert!(!text.is_empty(), "{name:?} has no description");
        let unit = unit.expect("every metric has a unit").as_str().to_owned();
        self.described.lock().unwrap().insert(name.as_str().to_owned(), (kind, unit));
    }

    fn register(&self, key: &Key) {
        let labels = key.labels().map(|label| label.key().to_owned()).collect();
        self.registered.lock().unwrap().insert(key.name().to_owned(), labels);
    }
}

impl Recorder for Notes {
    fn describe_counter(&self, name: KeyName, unit: Option<Unit>, text: SharedString) {
        self.describe("counter", &name, unit, &text);
    }

    fn describe_gauge(&self, name: KeyName, unit: Option<Unit>, text: SharedString) {
        self.describe("gauge", &name, unit, &text);
    }

    fn describe_histogram(&self, name: KeyName, unit: Option<Unit>, text: SharedString) {
        self.describe("histogram", &name, unit, &text);
    }

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        self.register(key);
        Counter::noop()
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        self.register(key);
        Gauge::noop()
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        self.register(key);
        Histogram::noop()
    }
}

/// Every metric, as the code registers it: a store's and a class's with the first lock.
fn metrics_of_the_code() -> BTreeMap<String, Description> {
    let notes = Notes::default();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    metrics::with_local_recorder(&notes, || {
        let _fence = Fence::in_memory();
        let locks = Locks::new(MemoryStore::new());
        runtime.block_on(async { locks.lock("report").acquire().await.unwrap().release().await.unwrap() });
    });
    let (described, registered) = (notes.described.into_inner().unwrap(), notes.registered.into_inner().unwrap());
    assert!(described.keys().eq(registered.keys()), "{described:?} and {registered:?}");
    described
        .into_iter()
        .zip(registered)
        .map(|((name, (kind, unit)), (_, labels))| (name, (kind, unit, labels)))
        .collect()
}

fn docs() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../docs")
}

fn read(path: &str) -> String {
    let path = docs().join(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The words in backticks in a part of a table.
fn quoted(cell: &str) -> impl Iterator<Item = String> {
    cell.split('`').skip(1).step_by(2).map(str::to_owned)
}

#[test]
fn page_lists_every_metric_with_unit_and_labels() {
    let page = read("reference/metrics.md");
    let rows = page.lines().filter(|line| line.starts_with("| `leasehold_"));
    let on_page: BTreeMap<_, _> = rows
        .map(|row| {
            let cells: Vec<_> = row.split('|').map(str::trim).collect();
            let [_, name, kind, unit, labels, meaning, when_it_rises, _] = cells[..] else { panic!("{row}") };
            assert!(!meaning.is_empty() && !when_it_rises.is_empty(), "{row}");
            let kind = ["counter", "gauge", "histogram"].into_iter().find(|known| *known == kind).expect(row);
            (quoted(name).next().unwrap(), (kind, unit.to_owned(), quoted(labels).collect()))
        })
        .collect();
    assert_eq!(on_page, metrics_of_the_code());
}

#[test]
fn dashboard_and_alerts_use_existing_metrics() {
    let known = metrics_of_the_code();
    for path in ["dashboards/grafana.json", "dashboards/alerts.yml", "dashboards/alerts.test.yml"] {
        let text = read(path);
        let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        let used: BTreeSet<_> = words.filter(|word| word.starts_with("leasehold_")).collect();
        assert!(!used.is_empty(), "{path} uses no metric");
        for word in used {
            let of_histogram = ["_bucket", "_sum", "_count"].iter().find_map(|end| word.strip_suffix(end));
            let kind = known.get(of_histogram.unwrap_or(word)).map(|(kind, ..)| *kind);
            assert!(
                kind.is_some_and(|kind| (kind == "histogram") == of_histogram.is_some()),
                "{path} uses the unknown metric {word}"
            );
        }
    }
}

#[test]
#[ignore = "full tier"]
fn alert_rules_pass_their_tests() {
    promtool("check", &docs().join("dashboards/alerts.yml"));
    promtool("test", &docs().join("dashboards/alerts.test.yml"));
}

#[test]
#[ignore = "full tier"]
fn dashboard_queries_are_valid() {
    let dashboard: serde_json::Value = serde_json::from_str(&read("dashboards/grafana.json")).unwrap();
    let targets = dashboard["panels"].as_array().unwrap().iter().flat_map(|panel| panel["targets"].as_array().unwrap());
    let queries = targets.map(|target| target["expr"].as_str().unwrap());
    // Substitute Grafana's variables.
    let queries = queries.map(|query| query.replace("$__rate_interval", "1m").replace("$__range", "1h"));
    let rules: Vec<_> = queries.map(|query| serde_json::json!({ "record": "panel", "expr": query })).collect();
    assert!(rules.len() > 20, "{rules:?}");
    let file = tempfile::NamedTempFile::new().unwrap();
    let groups = serde_json::json!({ "groups": [{ "name": "dashboard", "rules": rules }] });
    // JSON is YAML too.
    std::fs::write(file.path(), groups.to_string()).unwrap();
    promtool("check", file.path());
}

/// Checks or tests a rules file with `promtool`.
fn promtool(verb: &str, file: &Path) {
    let output = Command::new("promtool").args([verb, "rules"]).arg(file).output();
    let output = output.expect("promtool reads the rules; ./test.sh --install installs it");
    let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "promtool {verb} rules {}:\n{text}", file.display());
}
