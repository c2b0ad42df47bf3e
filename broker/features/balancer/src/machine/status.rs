//! Builds the status: the moves of the last round, with the drains, alerts and upcoming actions as of now.

use broker_client::json_api::balancer::{Alert, AlertCode, DrainStatus, Status};
use controller::features::balancer::image::MoveReason;
use protocol_codec::BrokerId;

use super::{Balancer, FillHold};

/// Formats a time span, rounded up to whole minutes.
fn minutes(ms: i64) -> String {
    format!("{} min", ms.saturating_add(59_999) / 60_000)
}

fn list(ids: &[BrokerId]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

impl Balancer {
    /// Returns the status without the list of moves and the notes.
    pub(crate) fn summary(&self) -> Status {
        let image = &self.history.image;
        let drains = image.brokers.marks().keys().filter_map(|&id| {
            Some(DrainStatus {
                broker: id.0,
                replicas: self.history.replicas.get(&id).copied().unwrap_or(0),
                blocked: self.blocked_drains.get(&id).copied().unwrap_or(0),
                options: image.brokers.drain(id)?,
            })
        });
        Status {
            mode: if self.config.heals { "heal" } else { "off" }.to_owned(),
            paused: image.balancer.is_paused,
            moves: Vec::new(),
            drains: drains.collect(),
            alerts: self.outage_alert().into_iter().chain(self.disk_alert()).collect(),
            notes: Vec::new(),
            ..self.moves
        }
    }

    pub(crate) fn status(&self) -> Status {
        Status { moves: self.moves.moves.clone(), notes: self.notes(), ..self.summary() }
    }

    /// Raises the alert at the time at which healing would have started, so that a restart raises none.
    fn outage_alert(&self) -> Option<Alert> {
        let is_overdue =
            |(_, since_ms): (BrokerId, i64)| self.now.ms - since_ms >= self.config.lost_broker_ms;
        if !(self.config.heals && self.history.is_outage && self.history.offline().any(is_overdue))
        {
            return None;
        }
        let offline: Vec<BrokerId> = self.history.offline().map(|(id, _)| id).collect();
        let message = format!(
            "a whole rack or at least a third of the brokers is offline (broker {}), so the balancer does not replace \
             their replicas; start them, or run barnabas cluster drain for each broker that will not return",
            list(&offline)
        );
        Some(Alert { code: AlertCode::Outage, message })
    }

    fn disk_alert(&self) -> Option<Alert> {
        let relievable: Vec<BrokerId> = self.relievable().collect();
        let full: Vec<BrokerId> =
            self.full_brokers().filter(|id| !relievable.contains(id)).collect();
        let is_relieving =
            || self.moves.moves.iter().any(|entry| entry.reason == MoveReason::FullDisk);
        if full.is_empty() || self.history.image.brokers.len() < 2 || is_relieving() {
            return None;
        }
        let message = format!(
            "a disk of broker {} is more than {} % full, and the balancer cannot move replicas off it now. Replicas \
             move only to disks that stay at most {} % full. Lower the retention of large topics, or add disks or \
             brokers with more free space",
            list(&full),
            self.config.disk_percent,
            self.config.disk_target_percent()
        );
        Some(Alert { code: AlertCode::DiskFull, message })
    }

    fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        for (id, since_ms) in self.history.offline().filter(|_| self.config.heals) {
            let remaining_ms =
                self.history.lost_at_ms(since_ms, &self.config).saturating_sub(self.now.ms);
            if self.history.is_outage {
                notes.push(format!(
                    "broker {id} is offline; its replicas stay, because a whole rack or at least a third of the \
                     brokers is offline"
                ));
            } else if remaining_ms > 0 {
                notes.push(format!(
                    "broker {id} is offline; its replicas are replaced in {}",
                    minutes(remaining_ms)
                ));
            }
        }
        for id in self.new_brokers() {
            let when = match self.fill_hold() {
                Some(FillHold::BrokerOffline(other)) => {
                    format!("after broker {other} is online or replaced")
                }
                Some(FillHold::External) => {
                    "an hour after the last reassignment by another tool".to_owned()
                }
                Some(FillHold::Moving) => "after the current moves".to_owned(),
                Some(FillHold::Delay(ms)) => format!("in {}", minutes(ms)),
                None => "when it has reported its disk usage".to_owned(),
            };
            notes.push(format!("broker {id} is new; it gets its share of the replicas {when}"));
        }
        notes
    }
}
