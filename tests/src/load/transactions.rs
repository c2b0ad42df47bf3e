//! A transactional producer that costs little itself and waits as clients do: for 20 ms when it is told
//! that its last transaction is still being finished (librdkafka and Java's alike).

use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::client::Client;
use crate::coordinator::is_passing;
use crate::process::PATIENCE;
use crate::transactions;

/// The pause of both clients before they try again.
const PAUSE: Duration = Duration::from_millis(20);

/// In whose way partitions get into a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Way {
    /// The client tells the coordinator first: librdkafka, and Java's clients before 4.0.
    Told,
    /// The partition's leader does when records come, and each transaction has its own epoch: Java's
    /// since 4.0 (KIP-890).
    Implied,
}

/// The records of one transaction in each of its partitions.
#[derive(Debug, Clone, Copy)]
pub struct Size {
    pub records: usize,
    pub record_bytes: usize,
}

#[derive(Debug)]
pub struct Producer {
    client: Client,
    way: Way,
    known: transactions::Producer,
}

impl Producer {
    /// Begins under a transactional id.
    #[must_use]
    pub fn new(bootstrap: &str, transactional_id: &str, way: Way) -> Self {
        let mut client = Client::connect(bootstrap);
        let known = transactions::Producer::begin(&mut client, transactional_id);
        Self { client, way, known }
    }

    /// Writes to these partitions, the same each time, and commits.
    pub fn transaction(&mut self, topic: &str, partitions: &[i32], size: Size) {
        let Self { client, way, known } = self;
        let (produce, end) = if *way == Way::Told { (11, 4) } else { (12, 5) };
        if *way == Way::Told {
            until_done(|| known.add_partitions(client, 3, topic, partitions));
        }
        let records = vec![(0, vec![b'v'; size.record_bytes]); size.records];
        until_done(|| known.append_to(client, produce, (topic, partitions), &records));
        until_done(|| known.end(client, end, true));
    }
}

/// Does something again for as long as its error says that this helps.
fn until_done(mut attempt: impl FnMut() -> i16) {
    let begun = Instant::now();
    loop {
        let code = attempt();
        if code == 0 {
            return;
        }
        assert!(is_passing(code), "the transaction failed with error {code}");
        assert!(begun.elapsed() < PATIENCE, "still error {code}");
        sleep(PAUSE);
    }
}
