//! Tests elections, replication and failures with three voters in one thread. Time advances in ticks, and the test
//! delivers or drops each message.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use protocol_codec::BrokerId;

use super::member;
use crate::command::{AnyCommand, AnyOutcome, CreateTopics, RegisterBroker, UnfenceBroker};
use crate::config::ControllerConfig;
use crate::error::ControllerError;
use crate::image::MetadataImage;
use crate::raft::mem_store::MemStore;
use crate::raft::node::RaftNode;
use crate::raft::store::RaftStore;
use crate::testing::{TestConfigRules, broker_registration, new_topic};

const IDS: [i32; 3] = [1, 2, 3];

/// The timeout of every wait, in ticks. An election takes about 20.
const TICKS_MAX: usize = 2000;

type ResultSlot = Arc<Mutex<Option<Result<AnyOutcome, ControllerError>>>>;

struct Cluster {
    nodes: Vec<Option<RaftNode>>,
    stores: Vec<MemStore>,
    /// The nodes whose messages are dropped in both directions.
    isolated: BTreeSet<i32>,
    published: Vec<Arc<MetadataImage>>,
    /// The nodes that have reported that they caught up.
    current: BTreeSet<i32>,
    seeds: u128,
}

fn config(node_id: i32, snapshot_bytes: u64) -> ControllerConfig {
    ControllerConfig {
        local: member(node_id),
        voters: IDS.map(member).to_vec(),
        configured_voters: IDS.map(BrokerId).to_vec(),
        snapshot_bytes,
        ..ControllerConfig::sole_voter(BrokerId(node_id), "cluster")
    }
}

fn index(id: i32) -> usize {
    usize::try_from(id - 1).unwrap()
}

impl Cluster {
    fn new() -> Self {
        let stores: Vec<MemStore> = IDS.iter().map(|_| MemStore::new()).collect();
        let mut cluster = Cluster {
            nodes: vec![None, None, None],
            stores,
            isolated: BTreeSet::new(),
            published: vec![Arc::default(); 3],
            current: BTreeSet::new(),
            seeds: 0,
        };
        for id in IDS {
            cluster.start(id);
        }
        cluster
    }

    fn start(&mut self, id: i32) {
        let store = Box::new(self.stores[index(id)].clone());
        let node = RaftNode::new(config(id, u64::MAX), store, Arc::new(TestConfigRules::default()))
            .unwrap();
        self.nodes[index(id)] = Some(node);
        self.published[index(id)] = Arc::default();
        self.current.remove(&id);
    }

    fn kill(&mut self, id: i32) {
        self.nodes[index(id)] = None;
    }

    fn node(&mut self, id: i32) -> &mut RaftNode {
        self.nodes[index(id)].as_mut().unwrap()
    }

    /// Processes and delivers messages until none are left.
    fn deliver_all(&mut self) {
        loop {
            let mut messages = Vec::new();
            for id in IDS {
                let Some(node) = &mut self.nodes[index(id)] else { continue };
                let published = &mut self.published[index(id)];
                node.process(0).unwrap();
                let mut publication = node.take_publication();
                if let Some(image) = publication.image.take() {
                    assert!(image.last_applied > published.last_applied, "images go forward");
                    *published = image;
                }
                if publication.is_current {
                    assert!(self.current.insert(id), "a node reports catching up only once");
                }
                publication.send_replies();
                let sent = node.take_messages();
                if !self.isolated.contains(&id) {
                    messages.extend(sent.into_iter().map(|(to, message)| (id, to.0, message)));
                }
            }
            if messages.is_empty() {
                break;
            }
            for (from, to, message) in messages {
                if let Some(node) = &mut self.nodes[index(to)]
                    && !self.isolated.contains(&to)
                {
                    node.step(BrokerId(from), message).unwrap();
                }
            }
        }
        self.check_leaders();
    }

    fn check_leaders(&self) {
        let mut terms = BTreeSet::new();
        for node in self.nodes.iter().flatten().filter(|node| node.is_ready()) {
            assert!(terms.insert(node.quorum_status().leader_epoch), "two leaders in one term");
        }
    }

    fn tick_until(&mut self, condition: &str, mut done: impl FnMut(&Cluster) -> bool) {
        for _ in 0..TICKS_MAX {
            self.deliver_all();
            if done(self) {
                return;
            }
            for node in self.nodes.iter_mut().flatten() {
                node.tick(0);
            }
        }
        panic!("timed out after {TICKS_MAX} ticks waiting for {condition}");
    }

    /// Returns a ready leader that is not isolated.
    fn find_leader(&self) -> Option<i32> {
        let leads = |id: &i32| {
            let node = self.nodes[index(*id)].as_ref();
            !self.isolated.contains(id) && node.is_some_and(RaftNode::is_ready)
        };
        IDS.into_iter().find(leads)
    }

    fn leader(&mut self) -> i32 {
        self.tick_until("a leader", |cluster| cluster.find_leader().is_some());
        self.find_leader().unwrap()
    }

    fn submit(&mut self, id: i32, command: AnyCommand) -> ResultSlot {
        self.seeds += 1;
        let seed = self.seeds;
        let slot = ResultSlot::default();
        let reply = slot.clone();
        let reply = Box::new(move |result| *reply.lock() = Some(result));
        self.node(id).submit(0, seed, command, reply);
        slot
    }

    /// Submits a command to the leader and waits for the outcome.
    fn run(&mut self, command: AnyCommand) -> AnyOutcome {
        let leader = self.leader();
        let slot = self.submit(leader, command);
        self.tick_until("a reply", |_| slot.lock().is_some());
        slot.lock().take().unwrap().unwrap()
    }

    fn with_broker() -> Self {
        let mut cluster = Cluster::new();
        let register = RegisterBroker { broker_id: BrokerId(1), ..broker_registration(1) };
        let AnyOutcome::RegisterBroker(Ok(broker_epoch)) =
            cluster.run(AnyCommand::RegisterBroker(register))
        else {
            panic!("not registered");
        };
        cluster
            .run(AnyCommand::UnfenceBroker(UnfenceBroker { broker_id: BrokerId(1), broker_epoch }));
        cluster
    }

    fn create(&mut self, name: &str) {
        let AnyOutcome::CreateTopics(results) = self.run(create(name)) else {
            panic!("expected a CreateTopics outcome")
        };
        assert!(results[0].result.is_ok(), "{results:?}");
    }

    fn wait_until_equal(&mut self) {
        self.tick_until("equal images", |cluster| {
            let alive = IDS.into_iter().filter(|id| cluster.nodes[index(*id)].is_some());
            let images: Vec<_> = alive.map(|id| &cluster.published[index(id)]).collect();
            images.iter().all(|image| image.last_applied == images[0].last_applied)
        });
        let alive: Vec<i32> =
            IDS.into_iter().filter(|id| self.nodes[index(*id)].is_some()).collect();
        for id in &alive {
            assert_eq!(self.published[index(*id)], self.published[index(alive[0])]);
        }
    }

    fn topics(&self, id: i32) -> Vec<String> {
        self.published[index(id)].topics.iter().map(|topic| topic.name.to_string()).collect()
    }
}

fn create(name: &str) -> AnyCommand {
    AnyCommand::CreateTopics(CreateTopics {
        topics: vec![new_topic(name, 3, 1)],
        default_num_partitions: 1,
        default_replication_factor: 1,
        ..CreateTopics::default()
    })
}

#[test]
fn three_nodes_elect_a_leader_and_converge() {
    let mut cluster = Cluster::with_broker();
    cluster.create("a");
    cluster.create("b");
    cluster.wait_until_equal();
    for id in IDS {
        assert_eq!(cluster.topics(id), ["a", "b"]);
        assert_eq!(cluster.published[index(id)].cluster_id.as_deref(), Some("cluster"));
    }
}

#[test]
fn follower_redirects_to_the_leader() {
    let mut cluster = Cluster::with_broker();
    let leader = cluster.leader();
    let follower = IDS.into_iter().find(|id| *id != leader).unwrap();
    let slot = cluster.submit(follower, create("a"));
    let rejected = ControllerError::NotController { leader: Some(BrokerId(leader)) };
    assert_eq!(slot.lock().take(), Some(Err(rejected)));
    let status = cluster.node(follower).quorum_status();
    assert_eq!(status.leader, Some(BrokerId(leader)));
    assert_eq!(status.voters.len(), 3);
}

/// The leader is isolated with a proposal that no other node has. The others continue, and the proposal is dropped with
/// the speculative image when the old leader returns.
#[test]
fn uncommitted_proposal_of_isolated_leader_is_dropped() {
    let mut cluster = Cluster::with_broker();
    cluster.create("before");
    cluster.wait_until_equal();
    let old = cluster.leader();
    cluster.isolated.insert(old);
    let lost = cluster.submit(old, create("lost"));
    let after_lost = cluster.submit(old, create("lost"));
    cluster.deliver_all();
    assert_eq!(*lost.lock(), None, "no majority has it");
    assert_eq!(*after_lost.lock(), None, "the outcome depends on an uncommitted entry");

    let new = cluster.leader();
    assert_ne!(new, old);
    cluster.create("after");
    cluster.isolated.clear();
    cluster.wait_until_equal();
    assert_eq!(cluster.topics(old), ["after", "before"]);
    assert_eq!(lost.lock().take(), Some(Err(ControllerError::OutcomeUnknown)));
    assert_eq!(after_lost.lock().take(), Some(Err(ControllerError::OutcomeUnknown)));
    cluster.create("lost");
    cluster.wait_until_equal();
}

#[test]
fn each_node_can_fail_and_rejoin() {
    let mut cluster = Cluster::with_broker();
    for round in 0..6 {
        let victim = IDS[round % 3];
        cluster.kill(victim);
        cluster.create(&format!("without-{round}"));
        cluster.start(victim);
        cluster.create(&format!("with-{round}"));
        cluster.wait_until_equal();
    }
    assert_eq!(cluster.topics(1).len(), 12);
}

#[test]
fn no_reply_without_a_majority() {
    let mut cluster = Cluster::with_broker();
    let leader = cluster.leader();
    for id in IDS {
        if id != leader {
            cluster.kill(id);
        }
    }
    let slot = cluster.submit(leader, create("a"));
    for _ in 0..5 {
        cluster.node(leader).tick(0);
        cluster.deliver_all();
    }
    assert_eq!(*slot.lock(), None);
}

#[test]
fn lagging_node_catches_up_from_a_snapshot() {
    let mut cluster = Cluster::with_broker();
    cluster.create("a");
    cluster.wait_until_equal();
    let leader = cluster.leader();
    let behind = IDS.into_iter().find(|id| *id != leader).unwrap();
    cluster.kill(behind);
    cluster.create("b");
    for id in IDS.into_iter().filter(|id| *id != behind) {
        let image = cluster.node(id).image().clone();
        let mut store = cluster.stores[index(id)].clone();
        let bytes = crate::raft::snapshot::encode(&image);
        store.snapshot_writer().write(image.last_applied, &bytes).unwrap();
        store.compact(image.last_applied, 0).unwrap();
    }
    cluster.start(behind);
    cluster.create("c");
    cluster.wait_until_equal();
    assert_eq!(cluster.topics(behind), ["a", "b", "c"]);
    let from_snapshot = cluster.stores[index(behind)].read_snapshot().unwrap();
    assert!(from_snapshot.is_some(), "the node must have received a snapshot");
}

/// A node's stored metadata may be stale, so it waits for a leader before it publishes an image.
#[test]
fn node_is_current_after_applying_the_read_index() {
    let mut cluster = Cluster::with_broker();
    cluster.create("a");
    cluster.wait_until_equal();
    cluster.tick_until("all are current", |cluster| cluster.current.len() == 3);
    let leader = cluster.leader();
    let late = IDS.into_iter().find(|id| *id != leader).unwrap();
    cluster.kill(late);
    cluster.create("b");

    cluster.start(late);
    cluster.isolated.insert(late);
    for _ in 0..50 {
        cluster.deliver_all();
        cluster.node(late).tick(0);
    }
    assert!(!cluster.current.contains(&late), "the node has not reached a leader");
    cluster.isolated.clear();
    cluster.tick_until("the node catches up", |cluster| cluster.current.contains(&late));
    assert_eq!(cluster.topics(late), ["a", "b"]);
}

#[test]
fn the_election_timeout_is_configurable_above_a_minimum() {
    for (election_timeout_ms, ticks) in [(9_000, 90), (0, 5)] {
        let config = ControllerConfig { election_timeout_ms, ..config(1, u64::MAX) };
        let node =
            RaftNode::new(config, Box::new(MemStore::new()), Arc::new(TestConfigRules::default()))
                .unwrap();
        assert_eq!(node.raw.raft.election_timeout(), ticks);
    }
}

/// The votes, the command and a message from a later term arrive in the same round.
#[test]
fn a_command_fails_if_the_leadership_is_won_and_lost_within_one_round() {
    let mut cluster = Cluster::with_broker();
    cluster.wait_until_equal();
    let leader = cluster.leader();
    let id = IDS.into_iter().find(|id| *id != leader).unwrap();
    cluster.node(id).raw.raft.become_candidate();
    cluster.node(id).process(0).unwrap();
    cluster.node(id).raw.raft.become_leader();
    let slot = cluster.submit(id, create("orders"));
    assert!(slot.lock().is_none());
    let node = cluster.node(id);
    let later_term = node.raw.raft.term + 1;
    node.raw.raft.become_follower(later_term, raft::INVALID_ID);
    node.process(0).unwrap();
    assert!(matches!(*slot.lock(), Some(Err(ControllerError::NotController { .. }))));
}
