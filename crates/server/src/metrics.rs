//! Exposes the metrics of a node. Each crate owns its counters, and only `rows` gives them their
//! public names. `docs/metrics.md` documents them for operators.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use fanfare_host::{Cleartext, Clock, Counter, Histogram, HistogramSnapshot};
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;

use crate::gauges::NodeGauges;
use crate::remarks::Remarks;
use fanfare_http::ConnectionMetrics;

mod capacity;
mod conditions;
mod edge_nodes;
mod files;
mod outbound;
mod outbox;
pub(crate) mod overload;
mod pools;
mod refusals;
mod rows;

use capacity::CapacityGauges;
use conditions::ConditionGauges;
use edge_nodes::EdgeNodeGauges;
use files::FileGauges;
pub(crate) use files::scrub_age;
use outbound::OutboundGauges;
use outbox::OutboxGauges;
use overload::OverloadGauges;
use pools::PoolGauges;
use refusals::RefusalGauges;

/// All metrics of a node.
#[derive(Debug, Default)]
pub(crate) struct Metrics {
    pub(crate) broker: Arc<fanfare_broker::Metrics>,
    pub(crate) edge: Arc<fanfare_edge::Metrics>,
    pub(crate) store: Arc<fanfare_consensus::Metrics>,
    pub(crate) gauges: NodeGauges,
    pub(crate) capacity: CapacityGauges,
    pub(crate) conditions: ConditionGauges,
    pub(crate) files: FileGauges,
    pub(crate) outbound: OutboundGauges,
    pub(crate) edge_nodes: EdgeNodeGauges,
    pub(crate) outbox: OutboxGauges,
    pub(crate) overload: OverloadGauges,
    pub(crate) pools: PoolGauges,
    pub(crate) refusals: RefusalGauges,
    /// The duration of each process pause.
    pub(crate) pauses: Histogram,
    /// Client connections.
    pub(crate) connections: Arc<ConnectionMetrics>,
    /// Connections without TLS on ports that support it.
    pub(crate) cleartext: Arc<Cleartext>,
    /// The time until each port's certificate expires.
    pub(crate) certificates: SecondsByPort,
    /// The total validity period of each port's certificate.
    pub(crate) certificate_lifetimes: SecondsByPort,
    /// The time since the keys of `auth.jwks_url` were last fetched.
    pub(crate) token_keys_age: Age,
    pub(crate) remarks: Remarks,
    pub(crate) key_digests: fanfare_cluster::KeyDigests,
    /// Calls that claimed to come from one node but had the certificate of another.
    pub(crate) impostors: Counter,
}

/// A duration for each port, in seconds.
#[derive(Debug, Default)]
pub(crate) struct SecondsByPort(Mutex<BTreeMap<&'static str, u64>>);

impl SecondsByPort {
    pub(crate) fn get(&self) -> Vec<(&'static str, u64)> {
        let all = self.0.lock();
        all.iter().map(|(port, left)| (*port, *left)).collect()
    }

    pub(crate) fn set(&self, port: &'static str, left: Duration) {
        let mut all = self.0.lock();
        all.insert(port, left.as_secs());
    }
}

/// The time since an event last happened, or zero if it is not being measured.
#[derive(Default)]
pub(crate) struct Age(Mutex<Option<(Arc<dyn Clock>, Duration)>>);

impl Age {
    pub(crate) fn restart(&self, clock: &Arc<dyn Clock>) {
        *self.0.lock() = Some((Arc::clone(clock), clock.now()));
    }

    pub(crate) fn seconds(&self) -> u64 {
        match &*self.0.lock() {
            Some((clock, since)) => clock.now().saturating_sub(*since).as_secs(),
            None => 0,
        }
    }
}

impl fmt::Debug for Age {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.seconds().fmt(f)
    }
}

/// One metric of a scrape.
struct Row {
    name: &'static str,
    help: &'static str,
    value: Value,
}

enum Value {
    Counter(u64),
    Gauge(u64),
    /// A histogram of durations.
    Times(HistogramSnapshot),
    /// A counter with the label `code`.
    ByCode(Vec<(&'static str, u64)>),
    /// A gauge with the label `port`, for the ports that have a value.
    ByPort(Vec<(&'static str, u64)>),
    /// A gauge with the label `transport`, for the transports that have been used.
    ByTransport(Vec<(&'static str, u64)>),
    /// A gauge of fractions, with the label `pool`.
    ByPool(Vec<(&'static str, f64)>),
    Counters(Vec<Series>),
    Gauges(Vec<Series>),
}

/// A value with its labels, which must not contain characters that would need escaping.
type Series = (Vec<(&'static str, String)>, u64);

fn series<const N: usize>(labels: [(&'static str, &str); N], value: u64) -> Series {
    let needs_escaping = |c: char| c == '"' || c == '\\' || c.is_control();
    let labels = labels.map(|(name, text)| (name, text.replace(needs_escaping, "'")));
    (labels.into(), value)
}

/// Builds rows from a kind, name and help text for each metric. The first form destructures a
/// struct, so that a field which is not exported fails to compile. The second takes arbitrary
/// expressions.
macro_rules! metric_rows {
    ($numbers:expr, $of:path { $($field:ident: $kind:ident $name:literal, $help:literal;)* } $(except $($other:ident),+)?) => {{
        let $of { $($field,)* $($($other: _,)+)? } = $numbers;
        metric_rows! { $($field.get() => $kind $name, $help;)* }
    }};
    ($($value:expr => $kind:ident $name:literal, $help:literal;)*) => {
        vec![$(Row { name: $name, help: $help, value: Value::$kind($value) }),*]
    };
}
use metric_rows;

impl Metrics {
    /// Returns all metrics as plain numbers, named without the prefix. A histogram yields one
    /// non-cumulative count per bucket, named by its upper bound in microseconds.
    pub(crate) fn numbers(&self) -> Vec<(String, u64)> {
        let mut numbers = Vec::new();
        for Row { name, value, .. } in self.rows() {
            match value {
                Value::Counter(number) | Value::Gauge(number) => {
                    numbers.push((name.to_owned(), number));
                }
                Value::ByCode(counts) | Value::ByPort(counts) | Value::ByTransport(counts) => {
                    let named = |(code, count)| (format!("{name}_{code}"), count);
                    numbers.extend(counts.into_iter().map(named));
                }
                Value::ByPool(ratios) => {
                    for (pool, ratio) in ratios {
                        numbers.push((format!("{name}_{pool}_percent"), (ratio * 100.0) as u64));
                    }
                }
                Value::Counters(all) | Value::Gauges(all) => {
                    for (labels, number) in all {
                        let values = Vec::from_iter(labels.into_iter().map(|(_, value)| value));
                        numbers.push((format!("{name}_{}", values.join("_")), number));
                    }
                }
                Value::Times(HistogramSnapshot { counts, .. }) => {
                    let name = name.trim_end_matches("_seconds");
                    let ends = Histogram::BUCKET_BOUNDS
                        .iter()
                        .map(|end| end.as_micros().to_string());
                    let ends = ends.chain(["more".to_owned()]);
                    let steps = ends.zip(counts);
                    numbers.extend(steps.map(|(end, count)| (format!("{name}_us_{end}"), count)));
                }
            }
        }
        numbers
    }
}

impl Collector for Metrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let gauge = |value: u64| ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
        for Row { name, help, value } in self.rows() {
            let kind = match value {
                Value::Counter(_) | Value::Counters(_) | Value::ByCode(_) => MetricType::Counter,
                Value::Gauge(_)
                | Value::Gauges(_)
                | Value::ByPool(_)
                | Value::ByPort(_)
                | Value::ByTransport(_) => MetricType::Gauge,
                Value::Times(_) => MetricType::Histogram,
            };
            let mut metric = encoder.encode_descriptor(name, help, None, kind)?;
            match value {
                Value::Counter(value) => ConstCounter::new(value).encode(metric)?,
                Value::Gauge(value) => gauge(value).encode(metric)?,
                Value::ByCode(counts) => {
                    for (code, count) in counts {
                        let of_code = [("code", code)];
                        ConstCounter::new(count).encode(metric.encode_family(&of_code)?)?;
                    }
                }
                Value::ByPort(values) => {
                    for (port, value) in values {
                        gauge(value).encode(metric.encode_family(&[("port", port)])?)?;
                    }
                }
                Value::ByTransport(values) => {
                    for (name, value) in values {
                        gauge(value).encode(metric.encode_family(&[("transport", name)])?)?;
                    }
                }
                Value::ByPool(ratios) => {
                    for (pool, ratio) in ratios {
                        ConstGauge::new(ratio).encode(metric.encode_family(&[("pool", pool)])?)?;
                    }
                }
                Value::Counters(all) => {
                    for (labels, count) in all {
                        ConstCounter::new(count).encode(metric.encode_family(&labels)?)?;
                    }
                }
                Value::Gauges(all) => {
                    for (labels, value) in all {
                        gauge(value).encode(metric.encode_family(&labels)?)?;
                    }
                }
                Value::Times(HistogramSnapshot { counts, sum }) => {
                    let ends = Histogram::BUCKET_BOUNDS.iter().map(Duration::as_secs_f64);
                    let steps: Vec<_> = ends.chain([f64::INFINITY]).zip(counts).collect();
                    let (sum, count) = (sum.as_secs_f64(), counts.iter().sum());
                    metric.encode_histogram::<NoLabelSet>(sum, count, &steps, None)?;
                }
            }
        }
        Ok(())
    }
}

/// Renders the metrics for Prometheus.
pub(crate) struct Exposition {
    registry: Registry,
}

impl Exposition {
    /// Registers all metrics under the prefix `fanfare`.
    pub(crate) fn new(metrics: Arc<Metrics>) -> Self {
        let mut registry = Registry::with_prefix("fanfare");
        let build = Info::new(vec![("version", crate::VERSION)]);
        registry.register("build", "The version of this node", build);
        registry.register_collector(Box::new(metrics));
        Self { registry }
    }

    /// Returns the current values in the OpenMetrics text format.
    pub(crate) fn text(&self) -> String {
        let mut text = String::new();
        match encode(&mut text, &self.registry) {
            Ok(()) => text,
            // Writing into a String does not fail.
            Err(fmt::Error) => String::new(),
        }
    }
}

#[cfg(test)]
mod tests;

#[cfg(test)]
mod deploy_tests;
