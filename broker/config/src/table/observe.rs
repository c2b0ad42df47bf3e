//! Keys for metrics, client telemetry and config providers.

use super::reasons;
use super::row::{ConfigKey, int, list, long, string};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    list("config.providers").default("").cluster_wide().implemented(
        "Names of providers for ${provider:path:key} references in static configs. Each needs \
         config.providers.NAME.class. References in dynamic configs are rejected."),
    int("kafka.metrics.polling.interval.secs").default("10").min(1)
        .not_applicable(reasons::JAVA_METRICS,
        "How often Kafka's metrics reporters poll."),
    list("kafka.metrics.reporters").default("").not_applicable(reasons::JAVA_METRICS,
        "Classes of Kafka's old metrics reporters."),
    list("metric.reporters").default("org.apache.kafka.common.metrics.JmxReporter")
        .cluster_wide().not_applicable(reasons::JAVA_METRICS,
        "Java classes that report metrics."),
    int("metrics.num.samples").default("2").min(1).not_applicable(reasons::JAVA_METRICS,
        "The number of samples over which Kafka's metrics are computed."),
    string("metrics.recording.level").default("INFO").not_applicable(reasons::JAVA_METRICS,
        "The finest level of metrics that Kafka records."),
    long("metrics.sample.window.ms").default("30000").min(1).not_applicable(reasons::JAVA_METRICS,
        "The duration of one sample of Kafka's metrics."),
    int("telemetry.max.bytes").default("1048576").min(1).implemented(
        "The maximum size of the metrics that a client can push in one request."),
];
