//! Builds metrics from a process's current state at each scrape. A series ends with its state, so
//! no alert outlives the cluster or object that it is about.

use jiff::Timestamp;
use prometheus_client::{
    encoding::{EncodeLabelSet, text::encode},
    metrics::{counter::Counter, family::Family, gauge::Gauge, info::Info},
    registry::{Metric, Registry, Unit},
};
use status::ClusterStatus;
use std::{collections::BTreeMap, fmt::Debug, hash::Hash, sync::atomic::AtomicU64};

/// A gauge with a fractional value.
pub type FloatGauge = Gauge<f64, AtomicU64>;

/// The metrics of one scrape. Their names get the prefix `lifeboat_`.
#[derive(Debug)]
pub struct Scrape(Registry);

impl Scrape {
    /// Starts with the version.
    pub fn start() -> Self {
        let mut registry = Registry::with_prefix("lifeboat");
        let build = Info::new([("version", env!("CARGO_PKG_VERSION"))]);
        registry.register("build", "Lifeboat version", build);
        Self(registry)
    }

    /// Adds a metric that holds its own values. Its name includes the unit, but not `_total`.
    pub fn add(&mut self, name: &str, help: &str, metric: &(impl Metric + Clone)) {
        if let Some(name) = name.strip_suffix("_seconds") {
            self.0.register_with_unit(name, help, Unit::Seconds, metric.clone());
        } else if let Some(name) = name.strip_suffix("_bytes") {
            self.0.register_with_unit(name, help, Unit::Bytes, metric.clone());
        } else {
            self.0.register(name, help, metric.clone());
        }
    }

    /// Selects states by their labels, to add metrics with a series for each.
    pub fn each<'a, L, S>(&'a mut self, states: &'a BTreeMap<L, S>) -> Series<'a, L, S> {
        Series { scrape: self, states }
    }

    /// Returns the metrics in the OpenMetrics format.
    pub fn finish(self) -> String {
        let mut text = String::new();
        encode(&mut text, &self.0).expect("writing to a string cannot fail");
        text
    }
}

/// Adds metrics that are read from states. A state without a value has no series.
#[derive(Debug)]
pub struct Series<'a, L, S> {
    scrape: &'a mut Scrape,
    states: &'a BTreeMap<L, S>,
}

impl<L: EncodeLabelSet + Clone + Debug + Eq + Hash + Send + Sync + 'static, S> Series<'_, L, S> {
    /// Adds a gauge of integers or booleans.
    pub fn gauge<N: TryInto<i64>>(
        &mut self,
        name: &str,
        help: &str,
        read: impl Fn(&S) -> Option<N>,
    ) {
        let family = Family::<L, Gauge>::default();
        for (labels, state) in self.states {
            if let Some(value) = read(state) {
                family.get_or_create(labels).set(value.try_into().unwrap_or(i64::MAX));
            }
        }
        self.scrape.add(name, help, &family);
    }

    /// Adds a gauge of fractional values.
    pub fn float(&mut self, name: &str, help: &str, read: impl Fn(&S) -> Option<f64>) {
        let family = Family::<L, FloatGauge>::default();
        for (labels, state) in self.states {
            if let Some(value) = read(state) {
                family.get_or_create(labels).set(value);
            }
        }
        self.scrape.add(name, help, &family);
    }

    /// Adds a gauge of seconds since 1970.
    pub fn time(&mut self, name: &str, help: &str, read: impl Fn(&S) -> Option<Timestamp>) {
        self.float(name, help, |state| Some(read(state)?.as_duration().as_secs_f64()));
    }

    /// Adds a counter. It is exported at zero too, or Prometheus would miss its first increase.
    pub fn counter(&mut self, name: &str, help: &str, read: impl Fn(&S) -> u64) {
        let family = Family::<L, Counter>::default();
        for (labels, state) in self.states {
            family.get_or_create(labels).inc_by(read(state));
        }
        self.scrape.add(name, help, &family);
    }

    /// Adds two gauges with a series for each check of protection: its result, and the time of its
    /// evidence.
    pub fn checks(&mut self, name: &str, read: impl Fn(&S) -> Option<&ClusterStatus>) {
        let results = Family::<_, Gauge>::default();
        let times = Family::<_, FloatGauge>::default();
        for (labels, state) in self.states {
            for check in read(state).into_iter().flat_map(|verdict| &verdict.checks) {
                let item = ("check", check.name.name());
                let result = ("result", check.result.name());
                results.get_or_create(&(labels.clone(), [item, result])).set(1);
                if let Some(time) = check.evidence_time {
                    let seconds = time.as_duration().as_secs_f64();
                    times.get_or_create(&(labels.clone(), [item])).set(seconds);
                }
            }
        }
        self.scrape.add(name, "1 for the result of each check of protection", &results);
        let name = format!("{name}_evidence_timestamp_seconds");
        self.scrape.add(&name, "Time of the evidence for each check of protection", &times);
    }

    /// Adds the two gauges of what a restore would lose.
    pub fn lag(&mut self, name: &str, read: impl Fn(&S) -> Option<&ClusterStatus>) {
        let help = "Greatest possible age of a write that is not stored";
        self.gauge(&format!("{name}_seconds"), help, |state| Some(read(state)?.lag?.seconds));
        let help = "Revisions that were not stored when etcd was last asked";
        self.gauge(&format!("{name}_writes"), help, |state| read(state)?.lag?.writes);
    }

    /// Adds a gauge with a series for each finding, whatever its kind.
    pub fn findings(&mut self, name: &str, read: impl Fn(&S) -> Option<&ClusterStatus>) {
        let family = Family::<_, Gauge>::default();
        for (labels, state) in self.states {
            for finding in read(state).into_iter().flat_map(|verdict| &verdict.attention) {
                let own = [("kind", finding.kind.name()), ("severity", finding.severity.name())];
                family.get_or_create(&(labels.clone(), own)).set(1);
            }
        }
        self.scrape.add(name, "1 for each finding that needs attention", &family);
    }
}
