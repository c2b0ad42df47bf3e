//! Tracks which brokers cannot reach each other, and chooses the brokers that must give up leadership.
//!
//! A broker can keep its controller session while other brokers cannot reach it. Each broker therefore reports its
//! unreachable peers with every heartbeat. Followers fetch from leaders, and coordinators send requests to leaders,
//! so two brokers with a broken link between them must not both lead. At least one end of every broken link is
//! *demoted*. Only the active controller keeps this state, in memory; heartbeats rebuild it after a failover.

use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::BrokerId;

use crate::command::{BrokenLink, BypassLinks, LinkReport};
use crate::image::brokers::BrokersImage;

/// The delay between a change in the reports and the response to it. Brokers notice the same fault up to half a
/// second apart, and the first report alone does not show which end is at fault.
const DEBOUNCE_MS: i64 = 1_000;

/// The interval at which the response is repeated, because a demoted broker can become a leader again, for example
/// of a new topic.
const REPEAT_MS: i64 = 1_000;

/// The broken links between active brokers.
#[derive(Debug, Default)]
pub struct BrokenLinks {
    reports: BTreeMap<BrokerId, LinkReport>,
    links: BTreeSet<BrokenLink>,
    demoted: Vec<BrokerId>,
    /// The brokers that have sent no heartbeat since a link to them broke. They may be down or isolated.
    unconfirmed: BTreeSet<BrokerId>,
    /// The links have changed since the last response.
    is_debouncing: bool,
    due_ms: i64,
}

impl BrokenLinks {
    /// Replaces the previous report of a broker.
    pub fn report(&mut self, broker_id: BrokerId, report: &LinkReport) {
        self.reports.insert(broker_id, report.clone());
        self.unconfirmed.remove(&broker_id);
    }

    /// Returns whether all active brokers reached each other at the last [`BrokenLinks::tick`].
    pub fn is_empty(&self) -> bool {
        self.links.is_empty()
    }

    /// Returns the changes that the controller should make now, if any. `now_ms` is monotonic.
    pub fn tick(&mut self, brokers: &BrokersImage, now_ms: i64) -> Option<BypassLinks> {
        self.reports.retain(|id, _| brokers.is_active(*id));
        let reported = self.reports.iter().flat_map(|(from, report)| {
            report.unreachable.iter().map(|to| BrokenLink { from: *from, to: *to })
        });
        let links: BTreeSet<BrokenLink> =
            reported.filter(|link| link.from != link.to && brokers.is_active(link.to)).collect();
        if links != self.links {
            self.unconfirmed.extend(links.difference(&self.links).map(|link| link.to));
            self.unconfirmed.retain(|id| links.iter().any(|link| link.to == *id));
            self.demoted = choose_demoted(&links, &self.demoted);
            self.links = links;
            // Later changes do not extend the delay, so a flapping link cannot postpone the response forever.
            if !std::mem::replace(&mut self.is_debouncing, true) {
                self.due_ms = now_ms + DEBOUNCE_MS;
            }
        }
        if self.links.is_empty() {
            self.is_debouncing = false;
        }
        if self.links.is_empty() || now_ms < self.due_ms {
            return None;
        }
        // The reporter may be the only healthy broker, so wait for the other end's next heartbeat or for its fencing.
        if self.unconfirmed.iter().any(|id| !self.demoted.contains(id)) {
            return None;
        }
        self.is_debouncing = false;
        self.due_ms = now_ms + REPEAT_MS;
        let waits = self.reports.iter().filter(|(_, report)| report.waits_for_followers);
        Some(BypassLinks {
            links: self.links.iter().copied().collect(),
            demoted: self.demoted.clone(),
            waiting_leaders: waits.map(|(id, _)| *id).collect(),
        })
    }
}

/// Returns a small set of brokers that contains at least one end of every link (a greedy vertex cover).
///
/// The broker with the most affected peers is chosen first. Ties go to a broker that is already demoted, so that
/// leadership does not move again while the reports of a repaired fault disappear one by one, and then to the broker
/// that cannot be reached.
fn choose_demoted(links: &BTreeSet<BrokenLink>, before: &[BrokerId]) -> Vec<BrokerId> {
    let mut remaining: Vec<BrokenLink> = links.iter().copied().collect();
    let mut demoted = Vec::new();
    loop {
        let mut peers: BTreeMap<BrokerId, (BTreeSet<BrokerId>, usize)> = BTreeMap::new();
        for link in &remaining {
            peers.entry(link.from).or_default().0.insert(link.to);
            let (affected, inbound) = peers.entry(link.to).or_default();
            affected.insert(link.from);
            *inbound += 1;
        }
        let ranked = peers
            .iter()
            .map(|(id, (affected, inbound))| (affected.len(), before.contains(id), *inbound, *id));
        let Some((.., worst)) = ranked.max() else { return demoted };
        remaining.retain(|link| link.from != worst && link.to != worst);
        demoted.push(worst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::MetadataImage;
    use crate::image::brokers::BrokerRegistration;
    use crate::image::record::MetadataRecord;
    use crate::testing::broker_ids;

    fn numbers(ids: &[BrokerId]) -> Vec<i32> {
        ids.iter().map(|id| id.0).collect()
    }

    /// Brokers 1 to 3, of which `fenced` is fenced.
    fn brokers(fenced: i32) -> BrokersImage {
        let mut image = MetadataImage::default();
        for id in 1..=3 {
            let broker =
                BrokerRegistration { id: BrokerId(id), fenced: id == fenced, ..Default::default() };
            image.replay(&MetadataRecord::RegisterBroker(broker)).unwrap();
        }
        image.brokers
    }

    fn report(links: &mut BrokenLinks, from: i32, unreachable: &[i32]) {
        let unreachable = broker_ids(unreachable);
        links.report(BrokerId(from), &LinkReport { unreachable, ..Default::default() });
    }

    fn demoted(links: &mut BrokenLinks, now_ms: i64) -> Option<Vec<i32>> {
        links.tick(&brokers(-1), now_ms).map(|bypass| numbers(&bypass.demoted))
    }

    #[test]
    fn the_broker_with_the_most_broken_links_is_demoted() {
        let choose = |links: &[(i32, i32)]| {
            let links = links
                .iter()
                .map(|&(from, to)| BrokenLink { from: BrokerId(from), to: BrokerId(to) });
            numbers(&choose_demoted(&links.collect(), &[]))
        };
        assert_eq!(choose(&[(2, 1), (3, 1)]), [1], "no broker reaches 1");
        assert_eq!(choose(&[(1, 2), (1, 3)]), [1], "1 reaches no broker");
        assert_eq!(choose(&[(2, 1)]), [1]);
        assert_eq!(choose(&[(1, 2), (2, 1)]), [2]);
        assert_eq!(choose(&[(1, 2), (4, 3)]), [3, 2]);
    }

    #[test]
    fn staggered_reports_of_one_fault_demote_one_broker() {
        let mut links = BrokenLinks::default();
        report(&mut links, 1, &[2]);
        assert_eq!(demoted(&mut links, 0), None);
        report(&mut links, 1, &[2, 3]);
        assert_eq!(demoted(&mut links, DEBOUNCE_MS - 1), None);
        report(&mut links, 2, &[]);
        report(&mut links, 3, &[]);
        assert_eq!(demoted(&mut links, DEBOUNCE_MS), Some(vec![1]));
        report(&mut links, 1, &[3]);
        assert_eq!(demoted(&mut links, 5_000), None);
        assert_eq!(demoted(&mut links, 5_000 + DEBOUNCE_MS), Some(vec![1]));
        report(&mut links, 1, &[]);
        assert_eq!(demoted(&mut links, 10_000), None);
        assert!(links.is_empty());
    }

    #[test]
    fn links_of_a_fenced_broker_are_ignored() {
        let mut links = BrokenLinks::default();
        report(&mut links, 1, &[2]);
        report(&mut links, 2, &[1, 3]);
        assert_eq!(links.tick(&brokers(2), 0), None);
        assert!(links.is_empty());
    }

    #[test]
    fn a_broker_is_not_demoted_in_favour_of_peers_without_heartbeats() {
        let mut links = BrokenLinks::default();
        report(&mut links, 2, &[]);
        report(&mut links, 3, &[]);
        report(&mut links, 1, &[2, 3]);
        assert_eq!(demoted(&mut links, 0), None);
        assert_eq!(demoted(&mut links, DEBOUNCE_MS), None);
        assert_eq!(links.tick(&brokers(2), 2 * DEBOUNCE_MS), None);
        report(&mut links, 3, &[]);
        assert!(links.tick(&brokers(2), 3 * DEBOUNCE_MS).is_some());
    }

    #[test]
    fn a_broker_without_heartbeats_is_demoted_without_further_delay() {
        let mut links = BrokenLinks::default();
        report(&mut links, 1, &[3]);
        report(&mut links, 2, &[3]);
        assert_eq!(demoted(&mut links, 0), None);
        assert_eq!(demoted(&mut links, DEBOUNCE_MS), Some(vec![3]));
    }
}
