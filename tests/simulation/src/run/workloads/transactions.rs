//! Transactions that commit, abort, time out or are taken over by another instance of their producer.
//!
//! The ledger checks their atomicity: EndTxn, each record that is read and each fetched offset must agree on the outcome.

mod late;
mod producer;

use std::collections::BTreeMap;
use std::time::Duration;

use protocol_codec::messages::{describe_transactions, list_transactions, offset_fetch};
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use self::late::ReplacedConnection;
pub(in crate::run) use self::producer::TransactionalProducer;
use self::producer::{Destination, Session};
use super::records::Draft;
use crate::kernel::{self, MachineId};
use crate::run::client::{Client, GROUP, backoff, succeeded};
use crate::run::ledger::TransactionId;
use crate::run::plan::{BROKER_PORT, Feature};
use crate::run::random::{millis, one_in, pick, sample};
use crate::run::report::count;
use crate::run::topics::{PartitionId, Topic};
use crate::run::world::{Phase, Role, World, eventually};

struct Application {
    world: &'static World,
    producer: TransactionalProducer,
    /// An earlier instance that has left its transaction open, and wakes up during a later one.
    zombie: Option<Session>,
    /// A connection of the previous transaction.
    replaced: Option<ReplacedConnection>,
    /// The partition of the last batch. Most races are between consecutive transactions in one partition.
    last_partition: Option<PartitionId>,
    /// The transactions with an acknowledged offset, and the group coordinators that have acknowledged them.
    offsets: BTreeMap<TransactionId, MachineId>,
}

pub(super) fn start(world: &'static World) {
    for index in 0..pick(&[1, 2]) {
        let id = format!("transactional-{index}");
        let producer = TransactionalProducer::new(world, id.clone());
        let application = Application {
            world,
            producer,
            zombie: None,
            replaced: None,
            last_partition: None,
            offsets: BTreeMap::new(),
        };
        world.spawn(Role::Writer, format!("the producer {id}"), application.run());
    }
    if !world.plan.has(Feature::DataLoss) {
        world.spawn(Role::Fault, "the producers that crash", abandon_transactions(world));
    }
}

/// Opens transactions that only their timeouts can end, whichever broker is their coordinator by then.
async fn abandon_transactions(world: &'static World) {
    for index in 0.. {
        if timeout(millis(0..=20_000), world.wait_for(Phase::Recovery)).await.is_ok() {
            return;
        }
        let mut producer = TransactionalProducer::new(world, format!("abandoned-{index}"));
        producer.timeout_ms = 4_000;
        if let Some(partition) = sample(world.partitions(Topic::Plain), 1).pop()
            && producer.begin().await.is_ok()
        {
            _ = producer.produce(partition, &Draft::batch(partition.topic)).await;
        }
    }
}

impl Application {
    async fn run(mut self) {
        while self.world.is_before(Phase::LastWrites) {
            if self.transact().await.is_err() {
                backoff().await;
            }
            if !self.offsets.is_empty() && one_in(2) {
                _ = self.check_offset().await;
            }
            self.think(1_000).await;
        }
        if self.world.plan.has(Feature::DataLoss) {
            // The partitions may know a higher epoch than the coordinator, and offsets may stay unstable.
            self.producer =
                TransactionalProducer::new(self.world, format!("{}-new", self.producer.id));
            self.offsets.clear();
        }
        eventually(async || self.commit_last().await).await;
        eventually(async || self.check_offset().await).await;
        if one_in(4) {
            self.abandon_last().await;
        }
    }

    async fn think(&self, longest_ms: u64) {
        if self.world.is_before(Phase::LastWrites) {
            self.world.think(longest_ms).await;
        }
    }

    async fn transact(&mut self) -> Result<(), String> {
        self.producer.begin().await?;
        if self.fill().await.is_err() {
            return self.producer.end(false).await;
        }
        if let Some(replaced) = self.replaced.take() {
            replaced.deliver(self.world, &self.producer).await;
        }
        if let Some(zombie) = self.zombie.take() {
            self.wake(zombie).await;
        }
        if one_in(8) {
            _ = self.describe().await;
        }
        if self.offsets.contains_key(&self.producer.session.transaction) && one_in(2) {
            _ = self.check_offset().await;
        }
        self.think(4_000).await;
        match fastrand::u8(..16) {
            0 | 1 => {
                self.zombie = Some(self.producer.session.clone());
                self.producer.init().await
            }
            2 => {
                // The commit or further batches race with the timeout, or follow it.
                let pause =
                    Duration::from_millis(self.producer.timeout_ms as u64) + millis(0..=1_000);
                _ = timeout(pause, self.world.wait_for(Phase::LastWrites)).await;
                let may_commit = one_in(3) || self.fill().await.is_ok();
                self.producer.end(may_commit).await
            }
            3 | 4 => self.abort_before_last_batch().await,
            5 | 6 => self.abort_during_last_batch().await,
            7 | 8 => self.producer.end(false).await,
            9 if !self.producer.is_version_2 => self.abort_after_lost_response().await,
            10..=12 if !self.producer.is_version_2 => {
                self.replaced = ReplacedConnection::open(&mut self.producer).await;
                self.producer.end(!one_in(3)).await
            }
            _ => self.producer.end(true).await,
        }
    }

    async fn fill(&mut self) -> Result<(), String> {
        for _ in 0..pick(&[1, 2, 2, 3]) {
            self.produce(self.any_partition()?).await?;
            self.think(1_000).await;
        }
        if one_in(3) { self.send_offset().await } else { Ok(()) }
    }

    fn any_partition(&self) -> Result<PartitionId, String> {
        let plan = &self.world.plan;
        // Version 1 names the topic, so it could write to another incarnation.
        let needs_stable_name = !self.producer.is_version_2 && plan.has(Feature::RecreateTopic);
        let is_suitable = |id: &PartitionId| match id.topic {
            Topic::Idle | Topic::Schedule | Topic::Target => false,
            topic => !(needs_stable_name && topic.is_transient(plan)),
        };
        let metadata = self.world.metadata.borrow();
        let last = self.last_partition.filter(|id| metadata.contains_key(id) && one_in(3));
        let found = last.or_else(|| sample(metadata.keys().copied().filter(is_suitable), 1).pop());
        found.ok_or_else(|| "the metadata has no partitions".to_owned())
    }

    async fn produce(&mut self, partition: PartitionId) -> Result<(), String> {
        self.last_partition = Some(partition);
        self.producer.produce(partition, &Draft::batch(partition.topic)).await.map(drop)
    }

    async fn send_offset(&mut self) -> Result<(), String> {
        let coordinator = self.producer.send_offset().await?;
        self.offsets.insert(self.producer.session.transaction, coordinator);
        Ok(())
    }

    /// Acts like librdkafka, which reuses the sequence of an aborted batch that had no response.
    async fn abort_after_lost_response(&mut self) -> Result<(), String> {
        let sequences = self.producer.session.sequences.clone();
        if let Ok(partition) = self.any_partition()
            && self.produce(partition).await.is_ok()
        {
            self.producer.session.sequences = sequences;
            self.producer.session.reuses_sequence = true;
            count("reused sequences");
        }
        self.producer.end(false).await
    }

    /// Acts as if the network had delayed a batch until after the abort (KAFKA-14402).
    async fn abort_before_last_batch(&mut self) -> Result<(), String> {
        let mut late = self.producer.session.clone();
        self.producer.end(false).await?;
        let partition = self.any_partition()?;
        late.added.insert(partition);
        let current = std::mem::replace(&mut self.producer.session, late);
        _ = self.produce(partition).await;
        self.producer.session = current;
        self.producer.session.needs_init |= !self.producer.is_version_2;
        count("batches after an abort");
        Ok(())
    }

    /// Aborts while a batch is in flight. If the coordinator cannot reach the leader for a while, the marker races with
    /// the verification of this batch or of the next transaction (KIP-890).
    async fn abort_during_last_batch(&mut self) -> Result<(), String> {
        let world = self.world;
        let partition = self.any_partition()?;
        if let Ok(write) = self.producer.prepare(partition, &Draft::batch(partition.topic)).await
            && let Some(leader) = world.leader(partition)
        {
            self.last_partition = Some(partition);
            if let Some(coordinator) = self.producer.coordinator().filter(|id| *id != leader)
                && world.plan.has(Feature::NetworkPartition)
                && world.is_before(Phase::Recovery)
            {
                let until = kernel::now() + millis(0..=4_000);
                tracing::info!(
                    "Blocking the link from node {coordinator} to node {leader} until {until:?}"
                );
                kernel::hardware(coordinator, |it| {
                    it.blocked_until.insert((leader, Some(BROKER_PORT)), until)
                });
            }
            let version = self.producer.produce_version();
            spawn_local(async move {
                if let Ok(response) = Client::new(8_000).call(leader, version, &write.request).await
                {
                    write.complete(world, leader, &response);
                }
            });
            sleep(world.plan.latency.mul_f64(3.0 * fastrand::f64())).await;
        }
        self.producer.session.needs_init |= !self.producer.is_version_2;
        self.producer.end(false).await
    }

    /// Continues the transaction of a fenced instance. The ledger does not permit it to commit.
    async fn wake(&mut self, zombie: Session) {
        let current = std::mem::replace(&mut self.producer.session, zombie);
        _ = match self.any_partition() {
            Ok(partition) if !one_in(3) => self.produce(partition).await,
            _ => self.send_offset().await,
        };
        let fenced = self.producer.epoch();
        if one_in(2)
            && let Ok(new) = self.producer.send_init(fenced).await
        {
            self.world.violation(format!("the fenced {fenced:?} continues as {new:?}"));
        }
        // With version 1, a former coordinator can mistake the request for a retry of an earlier commit.
        if self.producer.send_end(true).await.is_ok() && self.producer.is_version_2 {
            self.world.violation(format!("the fenced {fenced:?} commits a transaction"));
        }
        self.producer.session = current;
        count("fenced producers");
    }

    /// Fetches the stable offset. Its transaction must be committed, and all later ones with an offset must be aborted.
    async fn check_offset(&mut self) -> Result<(), String> {
        let topic = offset_fetch::OffsetFetchRequestTopic {
            name: Topic::Plain.name().into(),
            partition_indexes: vec![0],
        };
        let request = offset_fetch::Request {
            group_id: self.producer.id.as_str().into(),
            topics: Some(vec![topic]),
            groups: Vec::new(),
            require_stable: true,
        };
        let to = Destination::Coordinator(GROUP);
        let is_healthy = !self.world.is_before(Phase::LastWrites);
        let (broker, response) = self.producer.call(to, 7, &request, |_, it| it.error_code).await?;
        let found = &response.topics[0].partitions[0];
        succeeded(&format!("OffsetFetch for {}", self.producer.id), found.error_code)?;
        let witness = format!(
            "the offset {} of {} on broker {broker}",
            found.committed_offset, self.producer.id
        );
        tracing::debug!("Fetched {witness}");
        let mut ledger = self.world.ledger.borrow_mut();
        if let Ok(transaction) = TransactionId::try_from(found.committed_offset) {
            ledger.decide(transaction, true, &witness);
        }
        for (&transaction, &coordinator) in &self.offsets {
            // A former coordinator knows at least the offsets that it has acknowledged.
            if transaction as i64 > found.committed_offset && (is_healthy || coordinator == broker)
            {
                ledger.decide(transaction, false, &witness);
            }
        }
        count("stable offsets");
        Ok(())
    }

    /// Returns the state of the transaction, if the coordinator both describes and lists it.
    async fn describe(&mut self) -> Result<String, String> {
        let id = self.producer.id.clone();
        let expected = self.producer.session.producer.id;
        let request =
            describe_transactions::Request { transactional_ids: vec![id.as_str().into()] };
        let code = |it: &describe_transactions::Response| it.transaction_states[0].error_code;
        let described =
            self.producer.call_coordinator(0, &request, code).await?.transaction_states.remove(0);
        let request = list_transactions::Request {
            producer_id_filters: vec![expected],
            ..Default::default()
        };
        let listed = self
            .producer
            .call_coordinator(1, &request, |it| it.error_code)
            .await?
            .transaction_states;
        if described.producer_id != expected || listed.iter().any(|it| *it.transactional_id != *id)
        {
            self.world.violation(format!("{id} has the producer ID {expected}, but is reported as {described:?} and {listed:?}"));
        }
        if listed.is_empty() {
            return Err(format!("ListTransactions omits {id}"));
        }
        count("described transactions");
        Ok(described.transaction_state.to_string())
    }

    async fn commit_last(&mut self) -> Result<(), String> {
        self.producer.begin().await?;
        self.check_offset().await?;
        self.produce(self.any_partition()?).await?;
        self.send_offset().await?;
        self.producer.end(true).await
    }

    /// Leaves a transaction that only its timeout can end.
    async fn abandon_last(&mut self) {
        self.producer.timeout_ms = 1_000;
        self.producer.session.needs_init = true;
        eventually(async || {
            self.producer.begin().await?;
            self.produce(self.any_partition()?).await
        })
        .await;
        eventually(async || match self.describe().await?.as_str() {
            // A late InitProducerId resets the state.
            "CompleteAbort" | "Empty" => Ok(()),
            state => Err(format!("the abandoned transaction of {} is {state}", self.producer.id)),
        })
        .await;
        count("abandoned transactions");
    }
}
