//! A second state machine that only replays records, for comparison with the live one.

use std::collections::BTreeSet;
use std::sync::Arc;

use controller::MetadataImage;
use protocol_codec::StrBytes;

use crate::group::GroupConfig;
use crate::group::classic::state::GroupState;
use crate::group::event::{Now, Outcome};
use crate::group::kind::Group;
use crate::group::machine::GroupMachine;
use crate::group::record::GroupRecord;
use crate::runtime::StateMachine;
use crate::runtime::machine::{EntryKind, MachineRecord};

pub(super) struct Replica {
    machine: GroupMachine,
    log: Vec<(EntryKind, Option<GroupRecord>)>,
    /// The groups that have a metadata record. Other groups have only offsets on disk.
    written_groups: BTreeSet<StrBytes>,
}

impl Replica {
    pub(super) fn new() -> Self {
        let machine = GroupMachine::new(Arc::new(GroupConfig::default()));
        Self { machine, log: Vec::new(), written_groups: BTreeSet::new() }
    }

    /// Replays an outcome of `live` and asserts that both machines agree, except for groups in a rebalance.
    pub(super) fn follow(&mut self, live: &GroupMachine, outcome: &Outcome) {
        for record in &outcome.records {
            let (key, value) = record.encode().unwrap();
            let decoded = GroupRecord::decode(key, value).unwrap().unwrap();
            replay(&mut self.machine, outcome.entry, Some(&decoded));
            if let GroupRecord::Group { key, value } = &decoded {
                match value {
                    Some(_) => self.written_groups.insert(key.group.clone()),
                    None => self.written_groups.remove(&key.group),
                };
            }
            self.log.push((outcome.entry, Some(decoded)));
        }
        if let EntryKind::End(_) = outcome.entry {
            replay(&mut self.machine, outcome.entry, None);
            self.log.push((outcome.entry, None));
        }
        assert_eq!(live.offsets, self.machine.offsets);
        for (group_id, replayed) in &self.machine.groups {
            let (live_group, replayed) = match (&live.groups[group_id], replayed) {
                (Group::Classic(live_group), Group::Classic(replayed)) => (live_group, replayed),
                (Group::Consumer(live_group), Group::Consumer(replayed)) => {
                    assert_eq!(live_group.recorded(), *replayed);
                    continue;
                }
                (Group::Streams(live_group), Group::Streams(replayed)) => {
                    assert_eq!(live_group.recorded(), replayed.recorded());
                    continue;
                }
                _ => panic!("{group_id} has different types in the two machines"),
            };
            let is_at_rest = matches!(live_group.state, GroupState::Stable | GroupState::Empty);
            if is_at_rest && self.written_groups.contains(group_id) {
                // A restart restores only the contents of the group's record.
                let record = |group: &crate::group::classic::group::ClassicGroup| {
                    group.to_record(|member| member.assignment.clone())
                };
                assert_eq!(live_group.state, replayed.state);
                assert_eq!(record(live_group), record(replayed));
                assert_eq!(live_group.subscribed_topics, replayed.subscribed_topics);
                assert_eq!(live_group.static_members, replayed.static_members);
            }
        }
        assert!(live.groups.keys().eq(self.machine.groups.keys()));
    }

    /// Returns a new machine that has replayed the whole log.
    pub(super) fn restart(
        &self,
        config: Arc<GroupConfig>,
        now: Now,
        image: &Arc<MetadataImage>,
    ) -> (GroupMachine, Outcome) {
        let mut machine = GroupMachine::new(config);
        for (entry, record) in &self.log {
            replay(&mut machine, *entry, record.as_ref());
        }
        machine.on_metadata(now, image);
        let outcome = machine.on_loaded(now);
        (machine, outcome)
    }
}

/// Replays a log entry in the same way as the loader.
fn replay(machine: &mut GroupMachine, entry: EntryKind, record: Option<&GroupRecord>) {
    match (entry, record) {
        (EntryKind::Records, Some(record)) => machine.replay(record),
        (EntryKind::InTransaction { producer_id, producer_epoch }, Some(record)) => {
            machine.replay_pending(producer_id, producer_epoch, record.clone());
        }
        (EntryKind::End(end), _) => machine.replay_end(end.producer_id.0, end.marker.committed),
        (_, None) => {}
    }
}
