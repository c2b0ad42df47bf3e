//! The clients that the operator overlooks in a promotion: a slow producer, a group that stays on the source, and a group
//! that has been rehearsed on the destination.

use std::rc::Rc;

use tokio::task::JoinSet;
use tokio::time::sleep;

use super::clients::{Commit, Group, partitions, write};
use super::mirror::Mirror;
use crate::run::random::{millis, one_in, pick};
use crate::run::report::count;
use crate::run::topics::Topic;
use crate::run::world::{World, eventually};

/// Dropping it kills the clients.
pub(super) struct Stragglers {
    /// The last commit of the rehearsed group on the source.
    pub(super) rehearsed: Option<Commit>,
    source: &'static World,
    destination: &'static World,
    /// The end offset of `plain-0` in the last audit, so both clusters have all records before it.
    audited_end: i64,
    staying: Rc<Group>,
    tasks: JoinSet<()>,
}

impl Stragglers {
    /// Starts the groups. It must follow an audit and precede the faults, so that no commit of the rehearsal arrives late.
    pub(super) async fn start(source: &'static World, destination: &'static World) -> Self {
        let id = partitions(source, Topic::Plain).await[0];
        let audited_end = source.ledger.borrow().end_offset(id);
        let rehearsed = if one_in(2) { Some(rehearse(source, destination).await) } else { None };
        let staying = Rc::new(Group::default());
        let group = staying.clone();
        let mut tasks = JoinSet::new();
        tasks.spawn_local(async move {
            for offset in 0..audited_end {
                _ = group.commit(source, offset).await;
                source.think(4_000).await;
            }
        });
        Self { rehearsed, source, destination, audited_end, staying, tasks }
    }

    /// Starts a producer whose pauses are longer than the silence that a promotion waits for.
    pub(super) async fn start_slow_producer(&mut self) {
        let source = self.source;
        let id = pick(&partitions(source, Topic::Plain).await);
        self.tasks.spawn_local(async move {
            let mut producer = None;
            loop {
                write(source, id, &mut producer).await;
                sleep(millis(7_000..=10_000)).await;
            }
        });
    }

    /// Stops the clients after the promotion, and checks that each group would resume where it has stopped on the source.
    pub(super) async fn finish(mut self) {
        self.tasks.shutdown().await;
        let last = eventually(async || self.staying.commit(self.source, self.audited_end).await);
        wait_for_sync(self.destination, last.await, "has stayed on the source").await;
        count("groups that have committed on the source after a promotion");
        if let Some(commit) = self.rehearsed {
            wait_for_sync(self.destination, commit, "was rehearsed on the destination").await;
            count("rehearsed groups");
        }
    }
}

/// Lets a group make progress in both clusters, and returns its last commit on the source.
async fn rehearse(source: &'static World, destination: &'static World) -> Commit {
    let group = Group::default();
    let first = eventually(async || group.commit(source, 0).await).await;
    wait_for_sync(destination, first, "is new").await;
    // The offset of the rehearsal would either skip or repeat a record. The first copy has at least two.
    let [rehearsal, last] = pick(&[[2, 1], [1, 2]]).map(|offset| first.at(offset));
    eventually(async || rehearsal.send(destination).await).await;
    sleep(millis(0..=2_000)).await;
    eventually(async || last.send(source).await).await;
    last
}

pub(super) async fn wait_for_sync(destination: &'static World, commit: Commit, history: &str) {
    let mut mirror = Mirror::new(destination);
    eventually(async || {
        let offset = commit.fetch(destination).await?;
        if offset == commit.offset {
            return Ok(());
        }
        let problem = format!("the group of {commit:?} {history}, and would resume at {offset}");
        Err(mirror.explain(problem).await)
    })
    .await;
}
