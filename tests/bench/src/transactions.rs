//! A lightweight transactional producer. Like librdkafka and the Java client, it backs off for 20 ms while its previous
//! transaction is still completing.

use std::thread::sleep;
use std::time::{Duration, Instant};

use tests::client::Client;
use tests::coordinator::is_transient;
use tests::process::TEST_TIMEOUT;
use tests::transactions;

/// The retry backoff of both clients.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// How partitions are added to a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TxnProtocol {
    /// The client sends AddPartitionsToTxn first, as librdkafka and Java clients before 4.0 do.
    Explicit,
    /// The leader adds the partition on the first produce, and each transaction has its own epoch, as with Java clients
    /// since 4.0 (KIP-890).
    Implicit,
}

/// The records that one transaction writes to each partition.
#[derive(Debug, Clone, Copy)]
pub struct TxnSize {
    pub records: usize,
    pub record_bytes: usize,
}

#[derive(Debug)]
pub struct Producer {
    client: Client,
    protocol: TxnProtocol,
    state: transactions::Producer,
}

impl Producer {
    /// Connects and initializes the transactional ID.
    #[must_use]
    pub fn new(bootstrap: &str, transactional_id: &str, protocol: TxnProtocol) -> Self {
        let mut client = Client::connect(bootstrap);
        let state = transactions::Producer::start(&mut client, transactional_id);
        Self { client, protocol, state }
    }

    /// Writes to these partitions and commits. The partitions must be the same in every call.
    pub fn transaction(&mut self, topic: &str, partitions: &[i32], size: TxnSize) {
        let Self { client, protocol, state } = self;
        let (produce, end) = if *protocol == TxnProtocol::Explicit { (11, 4) } else { (12, 5) };
        if *protocol == TxnProtocol::Explicit {
            until_done(|| state.add_partitions(client, 3, topic, partitions));
        }
        let records = vec![(0, vec![b'v'; size.record_bytes]); size.records];
        until_done(|| state.append_to(client, produce, (topic, partitions), &records));
        until_done(|| state.end(client, end, true));
    }
}

/// Producers that each write five 100-byte records to each of two partitions per transaction.
#[derive(Debug)]
pub struct Producers {
    topic: String,
    producers: Vec<Producer>,
}

impl Producers {
    /// The number of partitions that the topic must have.
    pub const PARTITIONS: usize = 12;

    const SIZE: TxnSize = TxnSize { records: 5, record_bytes: 100 };

    /// Connects `count` producers, and commits one transaction with each as a warm-up.
    #[must_use]
    pub fn start(bootstrap: &str, topic: &str, count: usize, protocol: TxnProtocol) -> Self {
        let connect = |number| Producer::new(bootstrap, &format!("{topic}-{number}"), protocol);
        let mut all =
            Self { topic: topic.to_owned(), producers: (0..count).map(connect).collect() };
        let _ = all.run(Duration::ZERO);
        all
    }

    /// Runs all producers concurrently for `duration`, and for at least one transaction each. Returns the seconds from
    /// the start of each transaction to its commit response.
    #[must_use]
    pub fn run(&mut self, duration: Duration) -> Vec<f64> {
        let topic = self.topic.as_str();
        let deadline = Instant::now() + duration;
        let run = move |number: usize, producer: &mut Producer| {
            let partitions = [number, number + 1].map(|index| (index % Self::PARTITIONS) as i32);
            let mut latencies = Vec::new();
            while latencies.is_empty() || Instant::now() < deadline {
                let started = Instant::now();
                producer.transaction(topic, &partitions, Self::SIZE);
                latencies.push(started.elapsed().as_secs_f64());
            }
            latencies
        };
        std::thread::scope(|scope| {
            let running: Vec<_> = (self.producers.iter_mut().enumerate())
                .map(|(number, producer)| scope.spawn(move || run(number, producer)))
                .collect();
            let done =
                running.into_iter().map(|thread| thread.join().expect("a producer panicked"));
            done.flatten().collect()
        })
    }
}

/// Retries `attempt` while its error code is transient.
fn until_done(mut attempt: impl FnMut() -> i16) {
    let started = Instant::now();
    loop {
        let code = attempt();
        if code == 0 {
            return;
        }
        assert!(is_transient(code), "the transaction failed with error {code}");
        assert!(started.elapsed() < TEST_TIMEOUT, "still error {code}");
        sleep(RETRY_BACKOFF);
    }
}
