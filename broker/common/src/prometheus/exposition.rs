//! Prometheus text format, version 0.0.4.
//!
//! The format requires all samples of a metric to be contiguous, so they are grouped by name and written at the end.
//!
//! Clients choose the number and the names of topics, groups and quotas, so a scrape has a size limit. Above it, the
//! largest metric loses samples according to its [`Priority`]. A flood of one kind of series therefore leaves the small
//! metrics complete.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// The media type of the text from [`Exposition::finish`].
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The metric that counts the omitted samples. It is absent if there are none.
const OMITTED: &str = "barnabas_metrics_omitted_series";

/// The most bytes of that metric.
const OMITTED_BYTES: usize = 256;

/// The bytes of a metric's `HELP` and `TYPE` lines without its name, help text and type.
const HEADER_BYTES: usize = 18;

/// A metric with [`Priority::Optional`] counts as this many times its size when the largest one is chosen.
const OPTIONAL_WEIGHT: usize = 8;

/// The metrics that clients have pushed may take this fraction of a scrape.
const PUSHED_DIVISOR: usize = 4;

/// Collects the samples of one scrape. The default has no size limit.
#[derive(Debug)]
pub struct Exposition {
    families: BTreeMap<Cow<'static, str>, Family>,
    bytes: usize,
    bytes_max: usize,
    pushed_bytes: usize,
    omitted: usize,
    /// The priority of new metrics.
    priority: Priority,
}

/// What a metric loses if the scrape is too large.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// All of its samples, because a sum of some would mislead. It suits detail that has totals elsewhere.
    Optional,
    /// The later half of its samples, so the important ones should come first.
    Normal,
    /// Nothing, because its collector keeps it within a part of [`Exposition::bytes_max`].
    Bounded,
}

#[derive(Debug)]
struct Family {
    kind: &'static str,
    help: &'static str,
    priority: Priority,
    samples: String,
    /// Whether it has lost samples, after which it accepts no more.
    is_cut: bool,
}

/// The name, type and help text of a metric.
type Metric = (Cow<'static, str>, &'static str, &'static str);

/// The label names and values of one sample.
pub type Labels<'a> = &'a [(&'a str, &'a str)];

impl Default for Exposition {
    fn default() -> Self {
        Self::with_limit(usize::MAX)
    }
}

impl Exposition {
    /// Starts a scrape whose text has at most `bytes_max` bytes.
    pub fn with_limit(bytes_max: usize) -> Self {
        Self {
            families: BTreeMap::new(),
            bytes: OMITTED_BYTES,
            bytes_max,
            pushed_bytes: 0,
            omitted: 0,
            priority: Priority::Normal,
        }
    }

    /// Returns the size limit of the text.
    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Gives `priority` to the metrics that `write` starts.
    pub fn with_priority(&mut self, priority: Priority, write: impl FnOnce(&mut Self)) {
        let outer = std::mem::replace(&mut self.priority, priority);
        write(self);
        self.priority = outer;
    }

    /// Counts samples that a collector has left out for lack of room.
    pub fn omit(&mut self, samples: usize) {
        self.omitted += samples;
    }

    /// Adds a gauge sample.
    pub fn gauge(
        &mut self,
        name: &'static str,
        help: &'static str,
        labels: Labels<'_>,
        value: f64,
    ) {
        self.sample((name.into(), "gauge", help), "", labels, value);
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
        self.sample((name.into(), "counter", help), "", labels, value);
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
        let metric = || (name.into(), "summary", help);
        for (quantile, value) in quantiles {
            let mut labels = labels.to_vec();
            labels.push(("quantile", quantile));
            self.sample(metric(), "", &labels, *value);
        }
        self.sample(metric(), "_sum", labels, sum);
        self.sample(metric(), "_count", labels, count as f64);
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
        let metric = || (name.into(), "histogram", help);
        for (bound, count) in buckets {
            let mut labels = labels.to_vec();
            labels.push(("le", bound));
            self.sample(metric(), "_bucket", &labels, *count as f64);
        }
        self.sample(metric(), "_sum", labels, sum);
        let count = buckets.last().map_or(0, |(_, count)| *count);
        self.sample(metric(), "_count", labels, count as f64);
    }

    /// Adds a sample that a client has pushed. `name` must already be a valid metric name.
    pub fn client_metric(
        &mut self,
        name: String,
        kind: &'static str,
        labels: Labels<'_>,
        value: f64,
    ) {
        if self.pushed_bytes >= self.bytes_max / PUSHED_DIVISOR {
            return self.omit(1);
        }
        let metric = (name.into(), kind, "Pushed by clients.");
        self.with_priority(Priority::Bounded, |out| {
            out.pushed_bytes += out.sample(metric, "", labels, value);
        });
    }

    /// Returns the exposition text.
    pub fn finish(mut self) -> String {
        if self.omitted > 0 {
            self.bytes_max = usize::MAX;
            let help = "Series that were omitted or replaced with totals because of barnabas.http.metrics.max.bytes.";
            self.gauge(OMITTED, help, &[], self.omitted as f64);
        }
        let mut text = String::with_capacity(self.bytes);
        for (name, Family { kind, help, samples, .. }) in self.families {
            // Writing to a string cannot fail.
            let _ = write!(text, "# HELP {name} {help}\n# TYPE {name} {kind}\n{samples}");
        }
        text
    }

    /// Adds a sample, and returns its size in bytes.
    fn sample(&mut self, metric: Metric, suffix: &str, labels: Labels<'_>, value: f64) -> usize {
        let (name, kind, help) = metric;
        let mut added = 0;
        let family = self.families.entry(name.clone()).or_insert_with(|| {
            added = HEADER_BYTES + 2 * name.len() + help.len() + kind.len();
            Family { kind, help, priority: self.priority, samples: String::new(), is_cut: false }
        });
        if family.is_cut {
            self.omitted += 1;
            return 0;
        }
        let before = family.samples.len();
        family.sample(&name, suffix, labels, value);
        added += family.samples.len() - before;
        self.bytes += added;
        while self.bytes > self.bytes_max
            && let Some(largest) = self.families.values_mut().max_by_key(|it| it.weight())
            && largest.weight() > 0
        {
            let removed = largest.cut();
            self.bytes -= removed.len();
            self.omitted += removed.lines().count();
        }
        added
    }
}

impl Family {
    fn weight(&self) -> usize {
        match self.priority {
            Priority::Optional => self.samples.len() * OPTIONAL_WEIGHT,
            Priority::Normal => self.samples.len(),
            Priority::Bounded => 0,
        }
    }

    /// Removes at least one sample, and returns the removed text.
    fn cut(&mut self) -> String {
        let kept = if self.priority == Priority::Optional { 0 } else { self.samples.len() / 2 };
        let last_line_end = self.samples.bytes().take(kept).rposition(|byte| byte == b'\n');
        let removed = self.samples.split_off(last_line_end.map_or(0, |at| at + 1));
        self.samples.shrink_to_fit();
        self.is_cut = true;
        removed
    }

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
    fn the_largest_metrics_lose_samples_at_the_limit() {
        let mut out = Exposition::with_limit(10_000);
        for number in 0..1_000 {
            let labels = [("n", &*format!("é{number}"))];
            out.gauge("flood", "F.", &labels, 1.0);
            out.with_priority(Priority::Optional, |out| out.gauge("detail", "D.", &labels, 1.0));
            out.client_metric(format!("pushed_{number}"), "gauge", &[], 1.0);
        }
        out.gauge("small", "S.", &[], 1.0);
        let text = out.finish();
        assert!(text.len() <= 10_000, "{}", text.len());
        for line in ["\nsmall 1\n", "\nflood{n=\"é0\"} 1\n", "\npushed_0 1\n"] {
            assert!(text.contains(line), "{line}{text}");
        }
        assert!(!text.contains("\ndetail"), "{text}");
        let kept = text.lines().filter(|line| !line.starts_with('#')).count() - 1;
        assert!(text.contains(&format!("\n{OMITTED} {}\n", 3_001 - kept)), "{text}");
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
