//! Authentication and authorizer metrics, under the JMX exporter names of Kafka's metrics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use node_common::prometheus::exposition::{Exposition, Labels};
use node_common::prometheus::rate::RateCounter;
use parking_lot::Mutex;

/// The mechanism label for clients that authenticate with a certificate.
pub const BY_CERTIFICATE: &str = "SSL";

/// The mechanism label for clients that did not select a supported mechanism.
pub const NO_MECHANISM: &str = "none";

/// The name and help text of an outcome's rate and of its count.
type Names = [(&'static str, &'static str); 2];

const OUTCOMES: [Names; 4] = [
    [
        (
            "kafka_server_socket_server_metrics_successful_authentication_rate",
            "Successful authentications per second.",
        ),
        (
            "kafka_server_socket_server_metrics_successful_authentication_total",
            "Successful authentications.",
        ),
    ],
    [
        (
            "kafka_server_socket_server_metrics_failed_authentication_rate",
            "Failed authentications per second.",
        ),
        (
            "kafka_server_socket_server_metrics_failed_authentication_total",
            "Failed authentications.",
        ),
    ],
    [
        (
            "kafka_server_socket_server_metrics_successful_reauthentication_rate",
            "Successful re-authentications per second.",
        ),
        (
            "kafka_server_socket_server_metrics_successful_reauthentication_total",
            "Successful re-authentications.",
        ),
    ],
    [
        (
            "kafka_server_socket_server_metrics_failed_reauthentication_rate",
            "Failed re-authentications per second.",
        ),
        (
            "kafka_server_socket_server_metrics_failed_reauthentication_total",
            "Failed re-authentications.",
        ),
    ],
];

/// The outcome of an authentication or a re-authentication (KIP-368). The discriminant indexes [`OUTCOMES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginOutcome {
    Success,
    Failure,
    ReauthenticationSuccess,
    ReauthenticationFailure,
}

/// Authentication attempts by listener and mechanism. Unknown mechanism names from clients are never used as labels.
#[derive(Debug, Default)]
pub struct LoginMetrics {
    by_mechanism: Mutex<BTreeMap<ListenerMechanism, [RateCounter; OUTCOMES.len()]>>,
}

type ListenerMechanism = (Arc<str>, &'static str);

impl LoginMetrics {
    /// Exports this listener and mechanism even before the first attempt, so that alerts have a baseline.
    pub fn register(&self, listener: &Arc<str>, mechanism: &'static str, now: Instant) {
        let new = || OUTCOMES.map(|_| RateCounter::new(now));
        self.by_mechanism.lock().entry((listener.clone(), mechanism)).or_insert_with(new);
    }

    /// Counts one attempt.
    pub fn record(
        &self,
        listener: &Arc<str>,
        mechanism: &'static str,
        outcome: LoginOutcome,
        now: Instant,
    ) {
        let new = || OUTCOMES.map(|_| RateCounter::new(now));
        let mut by_mechanism = self.by_mechanism.lock();
        let counts = by_mechanism.entry((listener.clone(), mechanism)).or_insert_with(new);
        if let Some(count) = counts.get(outcome as usize) {
            count.add_one();
        }
    }

    /// Writes the rate and count of each outcome.
    pub fn collect(&self, now: Instant, out: &mut Exposition) {
        for ((listener, mechanism), counts) in self.by_mechanism.lock().iter() {
            let labels = [("listener", &**listener), ("mechanism", mechanism)];
            for ([rate, total], count) in OUTCOMES.iter().zip(counts) {
                out.gauge(rate.0, rate.1, &labels, count.per_second(now));
                out.counter(total.0, total.1, &labels, count.count());
            }
        }
    }
}

/// The numbers of allowed and denied authorization checks.
#[derive(Debug)]
pub struct AuthorizerMetrics {
    allowed: RateCounter,
    denied: RateCounter,
}

impl AuthorizerMetrics {
    /// Creates counters whose rates start at `now`.
    pub fn new(now: Instant) -> Self {
        Self { allowed: RateCounter::new(now), denied: RateCounter::new(now) }
    }

    /// Counts one authorization check.
    pub fn record(&self, is_allowed: bool) {
        if is_allowed { &self.allowed } else { &self.denied }.add_one();
    }

    /// Writes the authorizer metrics. `acls` is the number of ACLs.
    pub fn collect(&self, now: Instant, acls: usize, out: &mut Exposition) {
        // One authorizer serves both the broker and the controller of a node.
        let labels: Labels<'_> = &[
            ("config", "authorizer.class.name"),
            ("class", "StandardAuthorizer"),
            ("role", "broker"),
        ];
        let [allowed, denied] =
            [&self.allowed, &self.denied].map(|counter| 60.0 * counter.per_second(now));
        for (name, help, value) in [
            (
                "kafka_server_plugins_authorization_allowed_rate_per_minute",
                "Allowed authorization checks per minute.",
                allowed,
            ),
            (
                "kafka_server_plugins_authorization_denied_rate_per_minute",
                "Denied authorization checks per minute.",
                denied,
            ),
            (
                "kafka_server_plugins_authorization_request_rate_per_minute",
                "Authorization checks per minute.",
                allowed + denied,
            ),
            ("kafka_server_plugins_acls_total_count", "Access control entries.", acls as f64),
        ] {
            out.gauge(name, help, labels, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exports_outcomes_of_every_mechanism() {
        let metrics = LoginMetrics::default();
        let now = Instant::now();
        let clients: Arc<str> = "CLIENTS".into();
        metrics.register(&clients, "PLAIN", now);
        for outcome in [
            LoginOutcome::Success,
            LoginOutcome::Failure,
            LoginOutcome::Failure,
            LoginOutcome::ReauthenticationSuccess,
            LoginOutcome::ReauthenticationFailure,
        ] {
            metrics.record(&clients, BY_CERTIFICATE, outcome, now);
        }
        let mut out = Exposition::default();
        metrics.collect(now, &mut out);
        let text = out.finish();
        for (outcome_name, by_certificate) in [
            ("successful_authentication", 1),
            ("failed_authentication", 2),
            ("successful_reauthentication", 1),
            ("failed_reauthentication", 1),
        ] {
            for (mechanism, count) in [("SSL", by_certificate), ("PLAIN", 0)] {
                let line = format!(
                    "kafka_server_socket_server_metrics_{outcome_name}_total{{listener=\"CLIENTS\",\
                     mechanism=\"{mechanism}\"}} {count}"
                );
                assert!(text.lines().any(|found| found == line), "{line}\n{text}");
            }
        }
    }
}
