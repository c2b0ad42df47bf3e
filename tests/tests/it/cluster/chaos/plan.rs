//! Chooses the faults of each round, within the guarantees of the system under test.
//!
//! Barnabas's guarantees are in `docs/operate/durability.md`. All machines may lose power together. In other rounds, at
//! most one loses power or data.

use seeded_rng::SeededRng;

use super::faults::Fault;
use super::{Setup, System};

/// The faults of one round, each with its node, in the order of injection.
pub(super) type Round = Vec<(Fault, i32)>;

/// Kills, clean shutdowns and power failures are more frequent, because their overlap tests the choice of the next leader.
const FREQUENT: [Fault; 3] = [Fault::Kill, Fault::Stop, Fault::PowerFailure];

/// The first round and every one after this many is a power outage.
const ROUNDS_PER_OUTAGE: usize = 8;

pub(super) struct Planner {
    setup: Setup,
    rounds: usize,
    /// The first faults of the next rounds. Every kind has its turn before one repeats.
    deck: Vec<Fault>,
}

impl Planner {
    pub(super) fn new(setup: Setup) -> Self {
        Self { setup, rounds: 0, deck: Vec::new() }
    }

    pub(super) fn next_round(&mut self, numbers: &mut SeededRng) -> Round {
        let is_outage_due = self.rounds.is_multiple_of(ROUNDS_PER_OUTAGE);
        self.rounds += 1;
        if is_outage_due && self.setup.system == System::Barnabas {
            return (1..).take(self.setup.nodes).map(|id| (Fault::PowerFailure, id)).collect();
        }
        if self.deck.is_empty() {
            // Kafka does not repair a damaged file.
            let repairs = self.setup.system == System::Barnabas;
            self.deck.extend(Fault::ALL.into_iter().filter(|it| repairs || !it.damages_file()));
            numbers.shuffle(&mut self.deck);
        }
        let mut nodes: Vec<i32> = (1..).take(self.setup.nodes).collect();
        numbers.shuffle(&mut nodes);
        let mut faults = vec![self.deck.pop().unwrap()];
        for _ in 0..numbers.index(nodes.len()) {
            let choices = Fault::ALL.into_iter().chain(FREQUENT);
            let allowed: Vec<Fault> = choices.filter(|it| self.may_follow(*it, &faults)).collect();
            faults.extend(allowed.get(numbers.index(allowed.len())));
        }
        faults.into_iter().zip(nodes).collect()
    }

    fn may_follow(&self, fault: Fault, earlier: &[Fault]) -> bool {
        let has_lost_data = earlier.iter().any(|fault| fault.loses_data());
        // A change of the membership needs a quorum.
        if fault.changes_membership() || (fault.loses_data() && has_lost_data) {
            return false;
        }
        match self.setup.system {
            // A loss of data that overlaps with other failures can hit the replica that Kafka elects as the last resort
            // (KIP-966). Its controlled shutdown needs a quorum.
            System::Kafka => !has_lost_data && !fault.loses_data() && fault != Fault::Stop,
            // With one in-sync replica, or with two voters, that disk may have the only copy.
            System::Barnabas if fault.loses_durable_data() => {
                self.setup.min_isr > 1 && !earlier[0].changes_membership()
            }
            System::Barnabas => true,
        }
    }
}
