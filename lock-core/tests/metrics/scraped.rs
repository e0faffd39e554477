//! [`Scraped`]: what Prometheus would read.

use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};

/// What Prometheus would read now.
#[derive(Clone)]
pub(crate) struct Scraped(PrometheusHandle);

impl Scraped {
    /// Sum of the samples with this name that have this label, such as `reason="expired"`.
    pub(crate) fn sum(&self, name: &str, label: &str) -> f64 {
        let text = self.0.render();
        let samples = text.lines().filter(|line| line.split(['{', ' ']).next() == Some(name) && line.contains(label));
        samples.map(|sample| sample.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
    }

    /// Sum of all samples with this name.
    pub(crate) fn total(&self, name: &str) -> f64 {
        self.sum(name, "")
    }

    /// The full exposition text.
    pub(crate) fn text(&self) -> String {
        self.0.render()
    }
}

/// Runs `what` in paused time, with a dedicated recorder.
pub(crate) fn scraping<F: Future>(what: impl FnOnce(Scraped) -> F) -> F::Output {
    let recorder = PrometheusBuilder::new().build_recorder();
    let scraped = Scraped(recorder.handle());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    metrics::with_local_recorder(&recorder, || runtime.block_on(what(scraped)))
}
