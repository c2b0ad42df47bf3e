//! The known client instances and their latest metrics. This code has no I/O, and the time is a parameter.

use std::collections::BTreeMap;

use node_common::fair_cache::{CacheLimits, CacheUsage, FairCache};
use node_common::memory::defaults;
use node_common::prometheus::exposition::Exposition;
use protocol_codec::messages::push_telemetry;
use protocol_codec::{ErrorCode, Uuid};

use super::otlp::{MetricKind, Samples};
use super::subscription::Subscription;
use super::{TelemetryClient, otlp};

fn limits() -> CacheLimits {
    CacheLimits {
        name: "client_telemetry",
        // Kafka's limit.
        entries: 16_384,
        bytes: defaults::TELEMETRY.bytes(),
        // Each instance has its own timeout, which depends on its push interval.
        idle_ms: i64::MAX,
        replaces_own: true,
        fix: "The metrics of some clients are missing. Subscribe to fewer with barnabas client-metrics set.",
    }
}

/// One client may use this fraction of the cache, so that it cannot use the space of all others.
const CLIENT_DIVISOR: usize = 8;

/// An instance expires after three push intervals without a request, but not before this time.
const EXPIRY_MS_MIN: i64 = 60_000;

/// The minimum time between two searches for expired instances that new clients trigger.
const EXPIRY_INTERVAL_MS: i64 = 1_000;

/// All client instances, by instance id.
#[derive(Debug)]
pub(crate) struct Instances {
    by_id: FairCache<Uuid, Instance>,
    next_expiry_ms: i64,
}

impl Default for Instances {
    fn default() -> Self {
        Self { by_id: FairCache::new(limits()), next_expiry_ms: 0 }
    }
}

#[derive(Debug)]
struct Instance {
    client: TelemetryClient,
    subscription_id: i32,
    interval_ms: i64,
    last_seen_ms: i64,
    stage: InstanceState,
    samples: Samples,
}

/// A client's last request. The client may not repeat it before its interval has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum InstanceState {
    /// Any request is allowed next.
    New,
    Subscribed {
        at_ms: i64,
    },
    Pushed {
        at_ms: i64,
    },
    /// The client has sent its terminating push.
    Terminated,
}

impl Instances {
    /// See [`super::Telemetry::subscribe`].
    pub(super) fn subscribe(
        &mut self,
        client: &TelemetryClient,
        subscription: &Subscription,
        now_ms: i64,
    ) -> Result<(), ErrorCode> {
        let instance = self.touch(client, subscription, now_ms)?;
        match instance.stage {
            InstanceState::Subscribed { at_ms } | InstanceState::Pushed { at_ms }
                if now_ms - at_ms < instance.interval_ms =>
            {
                Err(ErrorCode::ThrottlingQuotaExceeded)
            }
            _ => {
                instance.stage = InstanceState::Subscribed { at_ms: now_ms };
                Ok(())
            }
        }
    }

    /// Checks whether a client may push now.
    ///
    /// # Errors
    /// `INVALID_REQUEST` without an id or after a terminating push, `THROTTLING_QUOTA_EXCEEDED` before the interval has
    /// passed (unless terminating), `UNKNOWN_SUBSCRIPTION_ID` if the subscription has changed.
    pub(super) fn admit(
        &mut self,
        client: &TelemetryClient,
        subscription: &Subscription,
        request: &push_telemetry::Request,
        now_ms: i64,
    ) -> Result<(), ErrorCode> {
        if client.instance_id.is_zero() {
            return Err(ErrorCode::InvalidRequest);
        }
        let instance = self.touch(client, subscription, now_ms)?;
        match instance.stage {
            InstanceState::Terminated => return Err(ErrorCode::InvalidRequest),
            InstanceState::Pushed { at_ms }
                if now_ms - at_ms < instance.interval_ms && !request.terminating =>
            {
                return Err(ErrorCode::ThrottlingQuotaExceeded);
            }
            _ => {}
        }
        if request.subscription_id != subscription.id {
            // The client will request its subscription again.
            instance.stage = InstanceState::New;
            return Err(ErrorCode::UnknownSubscriptionId);
        }
        instance.stage = match request.terminating {
            true => InstanceState::Terminated,
            false => InstanceState::Pushed { at_ms: now_ms },
        };
        Ok(())
    }

    /// Stores the metrics of an admitted client, if `bytes` fit.
    pub(super) fn store(
        &mut self,
        client: &TelemetryClient,
        samples: Samples,
        bytes: usize,
        now_ms: i64,
    ) {
        // The previous samples are stale even if the new ones are dropped.
        self.set_samples(client, Samples::default(), 0, now_ms);
        let bytes_max = limits().bytes / CLIENT_DIVISOR;
        if bytes > bytes_max {
            tracing::warn!(
                "Dropped the metrics of client {}: they take {bytes} bytes, and the limit is \
                 {bytes_max}; subscribe to fewer with barnabas client-metrics set",
                client.id
            );
            return;
        }
        self.set_samples(client, samples, bytes, now_ms);
    }

    /// Replaces the samples of a client, unless the cache has no capacity for `bytes`.
    fn set_samples(
        &mut self,
        client: &TelemetryClient,
        samples: Samples,
        bytes: usize,
        now_ms: i64,
    ) {
        let owner = &client.principal;
        let id = &client.instance_id;
        // The stored names are those of the first request, and can be longer than those of `client`.
        let Some(instance) = self.by_id.get_mut(owner, id, now_ms) else { return };
        let bytes = bytes + heap_bytes(&instance.client);
        if self.by_id.resize(owner, id, bytes, now_ms).is_granted
            && let Some(instance) = self.by_id.get_mut(owner, id, now_ms)
        {
            instance.samples = samples;
        }
    }

    pub(super) fn usage(&mut self, now_ms: i64) -> CacheUsage {
        self.expire(now_ms);
        self.by_id.usage(now_ms)
    }

    pub(super) fn collect(&mut self, now_ms: i64, out: &mut Exposition) {
        self.expire(now_ms);
        let help = "Client instances that request subscriptions or push metrics.";
        let count = self.by_id.len() as f64;
        out.gauge("kafka_server_client_metrics_instance_count", help, &[], count);
        self.by_id.collect(out);
        for (_, _, instance) in self.by_id.iter() {
            instance.collect(out);
        }
    }

    /// Returns the client's instance, registering it if needed. A changed subscription resets its state.
    fn touch(
        &mut self,
        client: &TelemetryClient,
        subscription: &Subscription,
        now_ms: i64,
    ) -> Result<&mut Instance, ErrorCode> {
        let owner = &client.principal;
        let id = client.instance_id;
        match self.by_id.owner(&id).map(|known| known == owner) {
            Some(true) => {}
            Some(false) => return Err(ErrorCode::InvalidRequest),
            None => self.register(client, subscription, now_ms)?,
        }
        if subscription.metrics.is_empty() {
            // No further push will replace these samples, so they would otherwise stay forever.
            self.set_samples(client, Samples::default(), 0, now_ms);
        }
        let instance = self.by_id.get_mut(owner, &id, now_ms).ok_or(ErrorCode::InvalidRequest)?;
        // Kafka forgets a client when its connection closes, because the last response may have been lost.
        let has_reconnected =
            std::mem::replace(&mut instance.client.port, client.port) != client.port;
        if (has_reconnected || instance.subscription_id != subscription.id)
            && instance.stage != InstanceState::Terminated
        {
            instance.stage = InstanceState::New;
        }
        instance.subscription_id = subscription.id;
        instance.interval_ms = subscription.interval_ms.into();
        instance.last_seen_ms = now_ms;
        Ok(instance)
    }

    /// Adds a new instance. Fails with `THROTTLING_QUOTA_EXCEEDED` if no other instance may be evicted for it.
    fn register(
        &mut self,
        client: &TelemetryClient,
        subscription: &Subscription,
        now_ms: i64,
    ) -> Result<(), ErrorCode> {
        if now_ms >= self.next_expiry_ms {
            self.expire(now_ms);
        }
        let instance = Instance {
            client: client.clone(),
            subscription_id: subscription.id,
            interval_ms: 0,
            last_seen_ms: now_ms,
            stage: InstanceState::New,
            samples: Samples::default(),
        };
        let entry = (client.instance_id, instance);
        let admission = self.by_id.insert(&client.principal, entry, heap_bytes(client), now_ms);
        if admission.is_granted { Ok(()) } else { Err(ErrorCode::ThrottlingQuotaExceeded) }
    }

    fn expire(&mut self, now_ms: i64) {
        self.next_expiry_ms = now_ms + EXPIRY_INTERVAL_MS;
        self.by_id.remove_if(|instance| {
            now_ms - instance.last_seen_ms >= (3 * instance.interval_ms).max(EXPIRY_MS_MIN)
        });
    }
}

fn heap_bytes(client: &TelemetryClient) -> usize {
    let TelemetryClient { id, software_name, software_version, address, .. } = client;
    id.len() + software_name.len() + software_version.len() + address.len()
}

impl Instance {
    fn collect(&self, out: &mut Exposition) {
        let id = self.client.instance_id.to_string();
        for sample in self.samples.iter() {
            let mut labels: BTreeMap<&str, &str> = BTreeMap::new();
            labels.extend(sample.labels.iter().map(|label| (&*label.0, &*label.1)));
            // The client's identity overrides labels of the same name that it has pushed.
            labels.insert("client_instance_id", &id);
            labels.insert("client_id", &self.client.id);
            labels.insert("client_software_name", &self.client.software_name);
            let labels: Vec<(&str, &str)> = labels.into_iter().collect();
            let kind = match sample.kind {
                MetricKind::Gauge => "gauge",
                MetricKind::Counter => "counter",
            };
            out.client_metric(otlp::exported_name(sample.name), kind, &labels, sample.value);
        }
    }
}
