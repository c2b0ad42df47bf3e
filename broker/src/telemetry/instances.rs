//! The clients that were heard of, and the last that each has pushed. Pure: time is a parameter.

use std::collections::{BTreeMap, HashMap};

use protocol_codec::messages::push_telemetry;
use protocol_codec::{ErrorCode, Uuid};

use super::otlp::{Kind, Samples};
use super::subscription::Subscription;
use super::{Client, otlp};
use crate::metrics::Exposition;

/// Kafka's number too.
const CLIENTS_MAX: usize = 16_384;

/// Of all clients' samples together.
const BYTES_MAX: usize = 64 << 20;

/// Of one client's: nobody takes the room of all others.
const CLIENT_BYTES_MAX: usize = BYTES_MAX / 8;

/// Who is not heard of for three intervals, and this at least, is gone.
const FORGOTTEN_AFTER_MS_MIN: i64 = 60_000;

#[derive(Debug, Default)]
pub struct Instances {
    by_id: HashMap<Uuid, Instance>,
    sample_bytes: usize,
}

#[derive(Debug)]
struct Instance {
    client: Client,
    subscription_id: i32,
    interval_ms: i64,
    heard_ms: i64,
    stage: Stage,
    samples: Samples,
    /// About what they take when they are shown.
    sample_bytes: usize,
}

/// What a client has said last. It may not say the same again before its interval is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Nothing that counts: whatever it says next is fine.
    New,
    Subscribed {
        at_ms: i64,
    },
    Pushed {
        at_ms: i64,
    },
    /// That there is nothing to follow.
    Terminated,
}

impl Instances {
    /// See [`super::Telemetry::subscribe`].
    pub(super) fn subscribe(
        &mut self,
        client: &Client,
        subscription: &Subscription,
        now_ms: i64,
    ) -> Result<(), ErrorCode> {
        let instance = self.heard(client, subscription, now_ms);
        match instance.stage {
            Stage::Subscribed { at_ms } | Stage::Pushed { at_ms }
                if now_ms - at_ms < instance.interval_ms =>
            {
                Err(ErrorCode::ThrottlingQuotaExceeded)
            }
            _ => {
                instance.stage = Stage::Subscribed { at_ms: now_ms };
                Ok(())
            }
        }
    }

    /// Whether a client may push now.
    ///
    /// # Errors
    /// `INVALID_REQUEST` without an id, or after it has said that it ends; `THROTTLING_QUOTA_EXCEEDED` before
    /// its interval is over, unless it ends; `UNKNOWN_SUBSCRIPTION_ID` when it is asked for something else now.
    pub(super) fn admit(
        &mut self,
        client: &Client,
        subscription: &Subscription,
        request: &push_telemetry::Request,
        now_ms: i64,
    ) -> Result<(), ErrorCode> {
        if client.instance_id.is_zero() {
            return Err(ErrorCode::InvalidRequest);
        }
        let instance = self.heard(client, subscription, now_ms);
        match instance.stage {
            Stage::Terminated => return Err(ErrorCode::InvalidRequest),
            Stage::Pushed { at_ms }
                if now_ms - at_ms < instance.interval_ms && !request.terminating =>
            {
                return Err(ErrorCode::ThrottlingQuotaExceeded);
            }
            _ => {}
        }
        if request.subscription_id != subscription.id {
            // It will ask what it shall push.
            instance.stage = Stage::New;
            return Err(ErrorCode::UnknownSubscriptionId);
        }
        instance.stage = match request.terminating {
            true => Stage::Terminated,
            false => Stage::Pushed { at_ms: now_ms },
        };
        Ok(())
    }

    /// Keeps the metrics of a client that was admitted, if there is room for so many bytes.
    pub(super) fn keep(&mut self, client: &Client, samples: Samples, bytes: usize) {
        let Some(instance) = self.by_id.get_mut(&client.instance_id) else { return };
        // Whatever becomes of these, the earlier ones are not true any more.
        self.sample_bytes -= instance.drop_samples();
        let room = CLIENT_BYTES_MAX.min(BYTES_MAX - self.sample_bytes);
        if bytes > room {
            tracing::warn!(
                "the metrics of client {} are not kept: they take {bytes} bytes, and there is room for {room}; \
                 ask for fewer with kafka-client-metrics.sh",
                client.id
            );
            return;
        }
        self.sample_bytes += bytes;
        (instance.samples, instance.sample_bytes) = (samples, bytes);
    }

    pub(super) fn collect(&mut self, now_ms: i64, out: &mut Exposition) {
        self.forget(now_ms);
        let help = "Clients that ask for or push metrics of their own.";
        let count = self.by_id.len() as f64;
        out.gauge("kafka_server_client_metrics_instance_count", help, &[], count);
        for instance in self.by_id.values() {
            instance.collect(out);
        }
    }

    /// The client, which is known from now on. A subscription that has changed begins anew.
    fn heard(
        &mut self,
        client: &Client,
        subscription: &Subscription,
        now_ms: i64,
    ) -> &mut Instance {
        if !self.by_id.contains_key(&client.instance_id) && self.by_id.len() >= CLIENTS_MAX {
            self.forget(now_ms);
            self.make_room();
        }
        let instance = self.by_id.entry(client.instance_id).or_insert_with(|| Instance {
            client: client.clone(),
            subscription_id: subscription.id,
            interval_ms: 0,
            heard_ms: now_ms,
            stage: Stage::New,
            samples: Samples::default(),
            sample_bytes: 0,
        });
        if subscription.metrics.is_empty() {
            // It pushes no others in their place: they would stand there for ever.
            self.sample_bytes -= instance.drop_samples();
        }
        if instance.subscription_id != subscription.id && instance.stage != Stage::Terminated {
            instance.stage = Stage::New;
        }
        instance.subscription_id = subscription.id;
        instance.interval_ms = subscription.interval_ms.into();
        instance.heard_ms = now_ms;
        instance
    }

    fn forget(&mut self, now_ms: i64) {
        self.by_id.retain(|_, instance| {
            let patience_ms = (3 * instance.interval_ms).max(FORGOTTEN_AFTER_MS_MIN);
            now_ms - instance.heard_ms < patience_ms
        });
        self.sample_bytes = self.by_id.values().map(|instance| instance.sample_bytes).sum();
    }

    /// Forgets who was heard of longest ago, if nobody has left.
    fn make_room(&mut self) {
        if self.by_id.len() < CLIENTS_MAX {
            return;
        }
        let oldest = self.by_id.iter().min_by_key(|(_, instance)| instance.heard_ms);
        if let Some(id) = oldest.map(|(id, _)| *id)
            && let Some(gone) = self.by_id.remove(&id)
        {
            self.sample_bytes -= gone.sample_bytes;
        }
    }
}

impl Instance {
    /// Returns how many bytes are free by that.
    fn drop_samples(&mut self) -> usize {
        self.samples = Samples::default();
        std::mem::take(&mut self.sample_bytes)
    }

    fn collect(&self, out: &mut Exposition) {
        let id = self.client.instance_id.to_string();
        for sample in self.samples.iter() {
            let mut labels: BTreeMap<&str, &str> = BTreeMap::new();
            labels.extend(sample.labels.iter().map(|label| (&*label.0, &*label.1)));
            // Who it is stands above what it says of itself.
            labels.insert("client_instance_id", &id);
            labels.insert("client_id", &self.client.id);
            labels.insert("client_software_name", &self.client.software_name);
            let labels: Vec<(&str, &str)> = labels.into_iter().collect();
            let kind = match sample.kind {
                Kind::Gauge => "gauge",
                Kind::Counter => "counter",
            };
            out.foreign(otlp::shown_name(sample.name), kind, &labels, sample.value);
        }
    }
}
