//! Prometheus text format, version 0.0.4.
//!
//! The format requires all samples of a metric to be contiguous, so they are grouped by name and written at the end.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// The media type of the text from [`Exposition::finish`].
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Collects the samples of one scrape.
#[derive(Debug, Default)]
pub struct Exposition {
    families: BTreeMap<Cow<'static, str>, Family>,
}

#[derive(Debug)]
struct Family {
    kind: &'static str,
    help: &'static str,
    samples: String,
}

/// The label names and values of one sample.
pub type Labels<'a> = &'a [(&'a str, &'a str)];

impl Exposition {
    /// Adds a gauge sample.
    pub fn gauge(
        &mut self,
        name: &'static str,
        help: &'static str,
        labels: Labels<'_>,
        value: f64,
    ) {
        self.family(name, "gauge", help).sample(name, "", labels, value);
    }

    /// Adds an integer counter sample.
    pub fn counter(
        &mut self,
        name: &'static str,
        help: &'static str,
        labels: Labels<'_>,
        value: u64,
    ) {
        self.float_counter(name, help, labels, value as f64);
    }

    /// Adds a floating-point counter sample, such as seconds.
    pub fn float_counter(
        &mut self,
        name: &'static str,
        help: &'static str,
        labels: Labels<'_>,
        value: f64,
    ) {
        self.family(name, "counter", help).sample(name, "", labels, value);
    }

    /// Adds a summary with its quantiles, sum and count.
    pub fn summary(
        &mut self,
        name: &'static str,
        help: &'static str,
        labels: Labels<'_>,
        quantiles: &[(&str, f64)],
        sum: f64,
        count: u64,
    ) {
        let family = self.family(name, "summary", help);
        for (quantile, value) in quantiles {
            let mut labels = labels.to_vec();
            labels.push(("quantile", quantile));
            family.sample(name, "", &labels, *value);
        }
        family.sample(name, "_sum", labels, sum);
        family.sample(name, "_count", labels, count as f64);
    }

    /// Adds a histogram from cumulative buckets, given as upper bound and count. The last bucket must be `+Inf`.
    pub fn histogram(
        &mut self,
        name: &'static str,
        help: &'static str,
        labels: Labels<'_>,
        buckets: &[(&str, u64)],
        sum: f64,
    ) {
        let family = self.family(name, "histogram", help);
        for (bound, count) in buckets {
            let mut labels = labels.to_vec();
            labels.push(("le", bound));
            family.sample(name, "_bucket", &labels, *count as f64);
        }
        family.sample(name, "_sum", labels, sum);
        let count = buckets.last().map_or(0, |(_, count)| *count);
        family.sample(name, "_count", labels, count as f64);
    }

    /// Adds a sample that a client has pushed. `name` must already be a valid metric name.
    pub fn client_metric(
        &mut self,
        name: String,
        kind: &'static str,
        labels: Labels<'_>,
        value: f64,
    ) {
        let new = || Family { kind, help: "Pushed by clients.", samples: String::new() };
        let written = name.clone();
        self.families.entry(name.into()).or_insert_with(new).sample(&written, "", labels, value);
    }

    /// Returns the exposition text.
    pub fn finish(self) -> String {
        let mut text = String::new();
        for (name, Family { kind, help, samples }) in self.families {
            // Writing to a string cannot fail.
            let _ = write!(text, "# HELP {name} {help}\n# TYPE {name} {kind}\n{samples}");
        }
        text
    }

    fn family(
        &mut self,
        name: &'static str,
        kind: &'static str,
        help: &'static str,
    ) -> &mut Family {
        let new = || Family { kind, help, samples: String::new() };
        self.families.entry(name.into()).or_insert_with(new)
    }
}

impl Family {
    fn sample(&mut self, name: &str, suffix: &str, labels: Labels<'_>, value: f64) {
        let out = &mut self.samples;
        out.push_str(name);
        out.push_str(suffix);
        for (at, (label, value)) in labels.iter().enumerate() {
            out.push(if at == 0 { '{' } else { ',' });
            out.push_str(label);
            out.push_str("=\"");
            escape(out, value);
            out.push('"');
        }
        if !labels.is_empty() {
            out.push('}');
        }
        let _ = writeln!(out, " {value}");
    }
}

fn escape(out: &mut String, value: &str) {
    for c in value.chars() {
        match c {
            '\\' => out.push_str("\\\\"),
            '"' => out.push_str("\\\""),
            '\n' => out.push_str("\\n"),
            c => out.push(c),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_grouped_by_name() {
        let mut out = Exposition::default();
        out.counter("b_total", "B.", &[("topic", "x")], 1);
        out.gauge("a", "A.", &[], 0.5);
        out.counter("b_total", "B.", &[("topic", "say \"hi\"\\\n")], 18_446_744_073_709_551_615);
        assert_eq!(
            out.finish(),
            "# HELP a A.\n# TYPE a gauge\na 0.5\n\
             # HELP b_total B.\n# TYPE b_total counter\nb_total{topic=\"x\"} 1\n\
             b_total{topic=\"say \\\"hi\\\"\\\\\\n\"} 18446744073709552000\n"
        );
    }

    #[test]
    fn distributions() {
        let mut out = Exposition::default();
        out.summary("s", "S.", &[("request", "Fetch")], &[("0.5", 2.0)], 7.5, 3);
        out.histogram("h", "H.", &[], &[("0.1", 1), ("+Inf", 4)], 9.0);
        assert_eq!(
            out.finish(),
            "# HELP h H.\n# TYPE h histogram\nh_bucket{le=\"0.1\"} 1\nh_bucket{le=\"+Inf\"} 4\n\
             h_sum 9\nh_count 4\n\
             # HELP s S.\n# TYPE s summary\ns{request=\"Fetch\",quantile=\"0.5\"} 2\n\
             s_sum{request=\"Fetch\"} 7.5\ns_count{request=\"Fetch\"} 3\n"
        );
    }
}
