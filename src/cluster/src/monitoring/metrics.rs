//! The metrics of one node at one moment. They are written in Prometheus's text format, and sent to other nodes as they are.

use serde::{Deserialize, Serialize};
use std::fmt;

/// A part of the server that keeps its own counters.
pub trait MetricsSource: Send + Sync {
    /// Adds the current values.
    fn collect(&self, metrics: &mut Metrics);
}

/// A list of metrics. `Display` writes Prometheus's text format.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Metrics(Vec<Metric>);

/// The samples that share a name and a description.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Metric {
    name: String,
    kind: MetricKind,
    help: String,
    samples: Vec<Sample>,
}

/// How the values of a metric behave.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[allow(missing_docs)] // Prometheus's words
pub enum MetricKind {
    Counter,
    Gauge,
    Histogram,
}

/// One value of a metric.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Sample {
    /// The metric's name, with a suffix if the metric is a histogram.
    pub name: String,
    /// The names and values of the labels.
    pub labels: Vec<(String, String)>,
    /// The value.
    pub value: f64,
}

impl Metrics {
    /// Adds a metric without samples.
    pub fn add(&mut self, kind: MetricKind, name: &str, help: &str) -> &mut Metric {
        self.0.push(Metric { name: name.to_owned(), kind, help: help.to_owned(), samples: Vec::new() });
        self.0.last_mut().expect("one was just added")
    }

    /// Adds a counter without labels.
    pub fn counter(&mut self, name: &str, help: &str, value: u64) {
        self.add(MetricKind::Counter, name, help).sample(&[], value as f64);
    }

    /// Adds a gauge without labels.
    pub fn gauge(&mut self, name: &str, help: &str, value: u64) {
        self.add(MetricKind::Gauge, name, help).sample(&[], value as f64);
    }

    /// The samples of all metrics.
    pub fn samples(&self) -> impl Iterator<Item = &Sample> {
        self.0.iter().flat_map(|metric| &metric.samples)
    }

    /// The samples of a metric, each as the value of its first label and its own value.
    pub fn by_label<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a str, f64)> {
        let named = self.samples().filter(move |sample| sample.name == name);
        named.filter_map(|sample| Some((sample.labels.first()?.1.as_str(), sample.value)))
    }
}

impl Metric {
    /// Adds a sample.
    pub fn sample(&mut self, labels: &[(&str, &str)], value: f64) {
        self.part("", labels, value);
    }

    /// Adds a sample of a histogram, whose suffix is `_bucket`, `_sum` or `_count`.
    pub fn part(&mut self, suffix: &str, labels: &[(&str, &str)], value: f64) {
        let labels = labels.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
        self.samples.push(Sample { name: format!("{}{suffix}", self.name), labels, value });
    }
}

impl Sample {
    /// The labels as the text of a `jsonb` object, which has its shorter keys first.
    pub fn labels_as_jsonb(&self) -> String {
        let mut labels: Vec<_> = self.labels.iter().map(|(name, value)| (name.len(), name, value)).collect();
        labels.sort();
        let quoted = |text: &str| serde_json::Value::from(text);
        let members = labels.iter().map(|(_, name, value)| format!("{}: {}", quoted(name), quoted(value)));
        format!("{{{}}}", members.collect::<Vec<_>>().join(", "))
    }
}

impl fmt::Display for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Metric { name, kind, help, samples } in self.0.iter().filter(|metric| !metric.samples.is_empty())
        {
            let kind = match kind {
                MetricKind::Counter => "counter",
                MetricKind::Gauge => "gauge",
                MetricKind::Histogram => "histogram",
            };
            writeln!(f, "# HELP {name} {help}\n# TYPE {name} {kind}")?;
            for Sample { name, labels, value } in samples {
                f.write_str(name)?;
                for (at, (label, text)) in labels.iter().enumerate() {
                    let text = text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
                    write!(f, "{}{label}=\"{text}\"", if at == 0 { '{' } else { ',' })?;
                }
                writeln!(f, "{} {value}", if labels.is_empty() { "" } else { "}" })?;
            }
        }
        Ok(())
    }
}
