//! A decoder for the parts of OpenTelemetry's `MetricsData` that Kafka clients use: numeric gauges and sums.
//!
//! Histograms and summaries are skipped, because no client sends them.
//! Source: opentelemetry-proto, `metrics/v1/metrics.proto`.

use std::sync::Arc;

use node_common::protobuf::{Value, fields};

/// The limit for one client. Further samples are dropped.
const SAMPLES_MAX: usize = 10_000;

/// The label limit for one sample, and for a client's resource. Labels are small in a message, but are repeated on
/// every sample in `/metrics`.
const LABELS_MAX: usize = 100;

/// The number of labels of all samples at which decoding stops. A label takes 8 bytes in a message and about 100 in
/// memory. Samples with this many labels exceed the size that is kept for a client.
const ALL_LABELS_MAX: usize = 150_000;

/// The prefix of Kafka's client metric names, which is removed.
const PREFIX: &str = "org.apache.kafka.";

/// Label names and values.
pub(crate) type Labels = Vec<(String, String)>;

/// The samples that a client has pushed.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Samples(Vec<Sample>);

#[derive(Clone, Debug, PartialEq)]
struct Sample {
    name: Arc<str>,
    kind: MetricKind,
    /// The resource labels, shared by all samples of the client.
    client: Arc<Labels>,
    labels: Labels,
    value: f64,
}

/// One sample with all its labels.
#[derive(Debug)]
pub(crate) struct SampleView<'a> {
    pub name: &'a str,
    pub kind: MetricKind,
    pub labels: Vec<&'a (String, String)>,
    pub value: f64,
}

/// The Prometheus type of a sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MetricKind {
    Gauge,
    Counter,
}

impl Samples {
    /// Returns the number of samples.
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the approximate exported size in bytes.
    pub(crate) fn size(&self) -> usize {
        let of = |labels: &Labels| -> usize {
            labels.iter().map(|(name, value)| 64 + name.len() + value.len()).sum()
        };
        let sizes = self
            .0
            .iter()
            .map(|sample| 100 + sample.name.len() + of(&sample.client) + of(&sample.labels));
        sizes.sum()
    }

    /// Returns all samples.
    pub(crate) fn iter(&self) -> impl Iterator<Item = SampleView<'_>> {
        self.0.iter().map(|sample| SampleView {
            name: &sample.name,
            kind: sample.kind,
            labels: sample.client.iter().chain(&sample.labels).collect(),
            value: sample.value,
        })
    }
}

/// The reason that bytes are not a valid `MetricsData`.
type Malformed = &'static str;

/// Decodes the samples of a `MetricsData`.
///
/// # Errors
/// The bytes are not valid Protobuf.
pub(crate) fn read(bytes: &[u8]) -> Result<Samples, Malformed> {
    let mut samples = Samples::default();
    let mut label_count = 0;
    for resource_metrics in messages(bytes, 1) {
        let resource_metrics = resource_metrics?;
        let client = first(resource_metrics, 1)?.map(|resource| labels(resource, 1)).transpose()?;
        let client = Arc::new(client.unwrap_or_default());
        for scope_metrics in messages(resource_metrics, 2) {
            for metric in messages(scope_metrics?, 2) {
                read_metric(metric?, &client, &mut samples.0, &mut label_count)?;
            }
        }
    }
    Ok(samples)
}

fn read_metric(
    metric: &[u8],
    client: &Arc<Labels>,
    samples: &mut Vec<Sample>,
    label_count: &mut usize,
) -> Result<(), Malformed> {
    const GAUGE: u64 = 5;
    const SUM: u64 = 7;
    let name: Arc<str> = first(metric, 1)?.map(text).unwrap_or_default().into();
    for (field, is_sum) in [(GAUGE, false), (SUM, true)] {
        let Some(data) = first(metric, field)? else { continue };
        // Only a monotonic sum is a counter.
        let kind = if is_sum && number(data, 3)? == Some(1) {
            MetricKind::Counter
        } else {
            MetricKind::Gauge
        };
        for point in messages(data, 1) {
            let point = point?;
            let Some(value) = value(point)? else { continue };
            if samples.len() == SAMPLES_MAX || *label_count >= ALL_LABELS_MAX {
                return Ok(());
            }
            let name = name.clone();
            let client = client.clone();
            let labels = labels(point, 7)?;
            *label_count += client.len() + labels.len();
            samples.push(Sample { name, kind, client, labels, value });
        }
    }
    Ok(())
}

/// Returns the `as_double` or `as_int` of a data point.
fn value(point: &[u8]) -> Result<Option<f64>, Malformed> {
    let double = number(point, 4)?.map(f64::from_bits);
    let int = number(point, 6)?.map(|bits| bits.cast_signed() as f64);
    Ok(double.or(int))
}

/// Returns the first [`LABELS_MAX`] `KeyValue`s of a field.
fn labels(bytes: &[u8], field: u64) -> Result<Labels, Malformed> {
    let mut labels = Labels::new();
    for pair in messages(bytes, field).take(LABELS_MAX) {
        let pair = pair?;
        let (Some(key), Some(value)) = (first(pair, 1)?, first(pair, 2)?) else { continue };
        if let Some(value) = any_value(value)? {
            labels.push((exported_label(&text(key)), value));
        }
    }
    Ok(labels)
}

/// Formats a string, boolean or number. Lists and maps cannot be labels.
fn any_value(bytes: &[u8]) -> Result<Option<String>, Malformed> {
    let boolean = number(bytes, 2)?.map(|value| (value == 1).to_string());
    let int = number(bytes, 3)?.map(|value| value.cast_signed().to_string());
    let double = number(bytes, 4)?.map(|value| f64::from_bits(value).to_string());
    Ok(first(bytes, 1)?.map(text).or(boolean).or(int).or(double))
}

fn messages(bytes: &[u8], field: u64) -> impl Iterator<Item = Result<&[u8], Malformed>> {
    fields(bytes).filter_map(move |read| match read {
        Ok((number, Value::Bytes(message))) if number == field => Some(Ok(message)),
        Ok(_) => None,
        Err(malformed) => Some(Err(malformed)),
    })
}

fn first(bytes: &[u8], field: u64) -> Result<Option<&[u8]>, Malformed> {
    messages(bytes, field).next().transpose()
}

fn number(bytes: &[u8], field: u64) -> Result<Option<u64>, Malformed> {
    let mut numbers = fields(bytes).filter_map(|read| match read {
        Ok((number, Value::Number(value))) if number == field => Some(Ok(value)),
        Ok(_) => None,
        Err(malformed) => Some(Err(malformed)),
    });
    numbers.next().transpose()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Returns the name in `/metrics`. The prefix keeps clients from forging the broker's own metrics.
pub(crate) fn exported_name(name: &str) -> String {
    format!("kafka_client_{}", sanitize(name.strip_prefix(PREFIX).unwrap_or(name)))
}

/// Strips leading underscores, which Prometheus reserves: `__name__` would rename the metric.
fn exported_label(name: &str) -> String {
    let name = sanitize(name);
    let name = name.trim_start_matches('_');
    if name.starts_with(|c: char| c.is_ascii_digit()) || name.is_empty() {
        format!("_{name}")
    } else {
        name.to_owned()
    }
}

/// Replaces everything except ASCII letters and digits with underscores, as Prometheus requires.
fn sanitize(name: &str) -> String {
    name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect()
}
