//! Assigns the replicas of new partitions with Kafka's striped, rack-aware placement.
//!
//! The first replica rotates through the racks with each partition and is always on an unfenced broker. The other
//! replicas go to the following racks, one each before any rack gets a second. Within a rack, unfenced brokers come
//! before fenced ones, and each list is read from an offset that advances with every partition. After as many
//! partitions as there are unfenced brokers, all lists are shuffled, so that the same brokers are not always paired.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol_codec::BrokerId;

use super::random::SeededRandom;
use crate::image::brokers::BrokersImage;
use crate::image::leader_racks::{LeaderRacks, spread_replicas};

/// The reason that replicas cannot be assigned. The messages are Kafka's, except that Kafka has no drains.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PlacementError {
    #[error("Invalid replication factor {0}: the replication factor must be positive.")]
    NotPositive(i16),
    #[error("All brokers are currently fenced, or have all their log directories cordoned.")]
    AllFenced,
    #[error(
        "The target replication factor of {replication_factor} cannot be reached because only \
         {brokers} broker(s) are registered or some brokers have all their log directories cordoned."
    )]
    TooFewBrokers { replication_factor: i16, brokers: usize },
    #[error(
        "The target replication factor of {replication_factor} cannot be reached because broker \
         {draining} is draining. Add a broker, or run barnabas cluster drain {draining} --cancel."
    )]
    Draining { replication_factor: i16, draining: BrokerId },
}

/// Returns the replicas of `partitions` new partitions, each with the preferred leader first.
pub(crate) fn assign_replicas(
    brokers: &BrokersImage,
    partitions: usize,
    replication_factor: i16,
    leader_racks: LeaderRacks<'_>,
    random: &mut SeededRandom,
) -> Result<Vec<Vec<BrokerId>>, PlacementError> {
    let replicas = usize::try_from(replication_factor)
        .ok()
        .filter(|factor| *factor > 0)
        .ok_or(PlacementError::NotPositive(replication_factor))?;
    let mut racks = Racks::new(brokers, random);
    if racks.unfenced == 0 {
        return Err(PlacementError::AllFenced);
    }
    let usable = brokers.iter().filter(|broker| brokers.accepts_replicas(broker.id)).count();
    if replicas > usable {
        return Err(match brokers.iter().find(|broker| brokers.drain(broker.id).is_some()) {
            Some(broker) if replicas <= brokers.len() => {
                PlacementError::Draining { replication_factor, draining: broker.id }
            }
            Some(_) | None => PlacementError::TooFewBrokers { replication_factor, brokers: usable },
        });
    }
    let mut assignments: Vec<_> =
        (0..partitions).map(|_| racks.next_assignment(replicas, random)).collect();
    if !leader_racks.is_empty() {
        prefer_racks(brokers, leader_racks, &mut assignments, random);
    }
    Ok(assignments)
}

/// Gives each partition a first replica in `racks`, unless no broker there can take one.
fn prefer_racks(
    brokers: &BrokersImage,
    racks: LeaderRacks<'_>,
    assignments: &mut [Vec<BrokerId>],
    random: &mut SeededRandom,
) {
    let is_in_racks = |id| racks.has_broker(brokers, id);
    let mut candidates: Vec<BrokerId> = brokers.iter().map(|broker| broker.id).collect();
    candidates
        .retain(|id| is_in_racks(*id) && brokers.is_active(*id) && brokers.accepts_replicas(*id));
    random.shuffle(&mut candidates);
    let mut candidates = candidates.into_iter().cycle();
    for (partition, replicas) in assignments.iter_mut().enumerate() {
        if !replicas.iter().any(|id| is_in_racks(*id))
            && let Some((first, candidate)) = replicas.first_mut().zip(candidates.next())
        {
            *first = candidate;
        }
        spread_replicas(replicas, partition, &is_in_racks);
    }
}

/// A list of brokers that are returned in turn, from an offset that advances with each epoch.
#[derive(Debug, Default)]
struct BrokerList {
    brokers: Vec<BrokerId>,
    index: usize,
    offset: usize,
    epoch: usize,
}

impl BrokerList {
    fn next(&mut self, epoch: usize) -> Option<BrokerId> {
        let len = self.brokers.len();
        if len > 0 && self.epoch != epoch {
            self.epoch = epoch;
            self.index = 0;
            self.offset = (self.offset + 1) % len;
        }
        if self.index >= len {
            return None;
        }
        let broker = self.brokers.get((self.index + self.offset) % len).copied();
        self.index += 1;
        broker
    }
}

#[derive(Debug, Default)]
struct Rack {
    unfenced: BrokerList,
    fenced: BrokerList,
}

impl Rack {
    fn next(&mut self, epoch: usize) -> Option<BrokerId> {
        self.unfenced.next(epoch).or_else(|| self.fenced.next(epoch))
    }
}

/// All racks. Brokers without a rack form one rack together.
#[derive(Debug)]
struct Racks {
    racks: Vec<Rack>,
    unfenced: usize,
    epoch: usize,
    offset: usize,
}

impl Racks {
    fn new(brokers: &BrokersImage, random: &mut SeededRandom) -> Self {
        let mut by_name: BTreeMap<Option<Arc<str>>, Rack> = BTreeMap::new();
        let mut unfenced = 0;
        for broker in brokers.iter().filter(|broker| brokers.accepts_replicas(broker.id)) {
            let rack = by_name.entry(broker.rack.clone()).or_default();
            // A broker in controlled shutdown cannot lead, and is about to be fenced.
            if !broker.is_active() {
                rack.fenced.brokers.push(broker.id);
            } else {
                rack.unfenced.brokers.push(broker.id);
                unfenced += 1;
            }
        }
        let mut racks: Vec<Rack> = by_name.into_values().collect();
        for rack in &mut racks {
            rack.unfenced.offset = random.below(rack.unfenced.brokers.len());
            rack.fenced.offset = random.below(rack.fenced.brokers.len());
        }
        let offset = random.below(racks.len());
        Racks { racks, unfenced, epoch: 0, offset }
    }

    /// Returns the replicas of one partition. Both loops terminate because the caller has checked that there are enough
    /// brokers and that one is unfenced.
    fn next_assignment(&mut self, replicas: usize, random: &mut SeededRandom) -> Vec<BrokerId> {
        // With a single unfenced broker the epoch is not reset, because that would return the broker twice.
        if self.epoch == self.unfenced && self.unfenced > 1 {
            self.shuffle(random);
            self.epoch = 0;
        }
        let count = self.racks.len();
        self.offset %= count;
        let mut assigned = Vec::with_capacity(replicas);
        let mut first_rack = None;
        for rack_index in (self.offset..count).chain(0..self.offset) {
            if let Some(broker) = self.racks[rack_index].unfenced.next(self.epoch) {
                assigned.push(broker);
                first_rack = Some(rack_index);
                break;
            }
        }
        let mut rack_index = self.offset;
        while assigned.len() < replicas {
            // Skip the leader's rack in the first round.
            if first_rack == Some(rack_index) {
                first_rack = None;
            } else if let Some(broker) = self.racks[rack_index].next(self.epoch) {
                assigned.push(broker);
            }
            rack_index = (rack_index + 1) % count;
        }
        self.epoch += 1;
        self.offset += 1;
        assigned
    }

    fn shuffle(&mut self, random: &mut SeededRandom) {
        random.shuffle(&mut self.racks);
        for rack in &mut self.racks {
            random.shuffle(&mut rack.unfenced.brokers);
            random.shuffle(&mut rack.fenced.brokers);
        }
    }
}

#[cfg(test)]
mod tests;
