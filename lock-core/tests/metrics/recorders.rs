//! Which recorder gets the metrics.

use std::sync::Mutex;

use lock_core::{Locks, MemoryStore};
use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use metrics_exporter_prometheus::PrometheusBuilder;
use tokio::runtime::Runtime;

/// A recorder without fields, which keeps its state in [`NAMES`].
struct UnitRecorder;

static NAMES: Mutex<Vec<String>> = Mutex::new(Vec::new());

impl Recorder for UnitRecorder {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        NAMES.lock().unwrap().push(key.name().to_owned());
        Counter::noop()
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        NAMES.lock().unwrap().push(key.name().to_owned());
        Gauge::noop()
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        NAMES.lock().unwrap().push(key.name().to_owned());
        Histogram::noop()
    }
}

fn paused_runtime() -> Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap()
}

fn lock_once(runtime: &Runtime, locks: &Locks) {
    runtime.block_on(async { locks.lock("a").acquire().await.unwrap().release().await.unwrap() });
}

#[test]
fn recorder_without_fields_gets_the_metrics() {
    let runtime = paused_runtime();
    let locks = runtime.block_on(async { Locks::new(MemoryStore::new()) });
    metrics::with_local_recorder(&UnitRecorder, || lock_once(&runtime, &locks));
    let names = NAMES.lock().unwrap();
    for name in ["leasehold_acquisitions_total", "leasehold_leases_held", "leasehold_store_call_seconds"] {
        assert!(names.iter().any(|known| known == name), "{name} is not among {names:?}");
    }
}

#[test]
fn recorder_that_is_installed_after_the_first_lock_gets_the_later_events() {
    let runtime = paused_runtime();
    let locks = runtime.block_on(async { Locks::new(MemoryStore::new()) });
    lock_once(&runtime, &locks);
    let recorder = PrometheusBuilder::new().build_recorder();
    metrics::with_local_recorder(&recorder, || lock_once(&runtime, &locks));
    let text = recorder.handle().render();
    for sample in [
        r#"leasehold_acquisitions_total{store="memory",class="default"} 1"#,
        r#"leasehold_store_call_seconds_count{store="memory",verb="request",outcome="ok"} 1"#,
    ] {
        assert!(text.contains(sample), "{sample} is not in\n{text}");
    }
}
