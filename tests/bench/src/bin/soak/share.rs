//! Share groups (KIP-932): a permanent one in key order, whose deliveries are checked, and short-lived ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use protocol_codec::messages::share_fetch::{
    self, AcknowledgementBatch, FetchPartition, FetchTopic, PartitionData,
};
use protocol_codec::messages::{delete_groups, share_group_heartbeat};
use protocol_codec::records::split_batches;
use protocol_codec::wire::Records;
use protocol_codec::{ErrorCode, Uuid};
use tests::share_member::Acknowledge;

use crate::deployment::Endpoints;
use crate::ledger::Writer;
use crate::producer::number_and_age;
use crate::session::{Route, Session, poll};
use crate::workload::{Outcome, Steps, Workload};

/// The name of the topic and of its permanent group.
pub(crate) const QUEUE: &str = "queue";

const KEYS: usize = 8;

/// The number of fetches after which a member leaves.
const FETCHES: i32 = 4;

pub(crate) fn workloads(endpoints: &Endpoints) -> Vec<Workload<'_>> {
    let mut writer = Writer::new(endpoints, QUEUE);
    writer.keys = KEYS as u64;
    let key_order = KeyOrder {
        session: endpoints.session(QUEUE),
        acknowledged: Arc::clone(&writer.acknowledged),
        unfinished: std::array::from_fn(|key| key as u64..=key as u64),
    };
    let mut session = endpoints.session("share");
    let mut groups = Vec::new();
    let short_lived = move |number: u64| {
        let group = format!("share-{number}");
        let outcome = consume(&mut session, &group, number, |_| {});
        // Share groups do not expire. After an error, a group has a member until its session ends.
        groups.push(group);
        groups.retain(|group| {
            let request = delete_groups::Request { groups_names: vec![group.as_str().into()] };
            let allowed = [ErrorCode::GroupIdNotFound];
            session.call_allowing(Route::Group(group), 2, &request, &allowed).is_err()
        });
        assert!(groups.len() < 100, "these share groups cannot be deleted: {groups:?}");
        outcome
    };
    vec![
        Workload::new("queue writer", 500, writer),
        Workload::new("queue in key order", 2000, key_order),
        Workload::new("groups: share", 3000, short_lived),
    ]
}

/// The consumer of [`QUEUE`], which is a new member in each step.
struct KeyOrder {
    session: Session,
    acknowledged: Arc<AtomicU64>,
    /// The records of each key that may arrive next. There are two if the outcome of an acknowledgement is unknown.
    unfinished: [std::ops::RangeInclusive<u64>; KEYS],
}

impl Steps for KeyOrder {
    fn step(&mut self, member: u64) -> Outcome {
        let acknowledged = self.acknowledged.load(Ordering::SeqCst);
        let mut held = Vec::new();
        let mut has_received = false;
        consume(&mut self.session, QUEUE, member, |numbers| {
            // Each response confirms that the records of the previous one are accepted.
            for number in std::mem::replace(&mut held, numbers.to_vec()) {
                let next = number + KEYS as u64;
                self.unfinished[number as usize % KEYS] = next..=next;
            }
            for number in numbers {
                let expected = &mut self.unfinished[*number as usize % KEYS];
                assert!(expected.contains(number), "received record {number}, not {expected:?}");
                *expected = *number..=number + KEYS as u64;
                has_received = true;
            }
            let keys: Vec<u64> = numbers.iter().map(|number| number % KEYS as u64).collect();
            let is_distinct = (1..keys.len()).all(|index| !keys[..index].contains(&keys[index]));
            assert!(is_distinct, "received several records of one key together: {numbers:?}");
        })?;
        if has_received || self.has_received(acknowledged) {
            return Ok(());
        }
        Err("the member received no record".to_owned())
    }

    fn finish(&mut self) {
        let acknowledged = self.acknowledged.load(Ordering::SeqCst);
        let mut member = u64::MAX;
        let drained = poll("the share group has received all records", || {
            member -= 1;
            // The session of an earlier member may still hold records.
            drop(self.step(member));
            Ok(self.has_received(acknowledged).then_some(()))
        });
        drained.expect("the attempts return no error");
    }
}

impl KeyOrder {
    fn has_received(&self, count: u64) -> bool {
        self.unfinished.iter().all(|records| *records.end() >= count)
    }
}

/// Joins a group, fetches and accepts records of [`QUEUE`], and leaves. `receive` gets the numbers in each response.
fn consume(
    session: &mut Session,
    group: &str,
    member: u64,
    mut receive: impl FnMut(&[u64]),
) -> Outcome {
    let member_id = Uuid::from_bytes((u128::from(member) + 2).to_be_bytes()).to_string();
    let mut heartbeat = share_group_heartbeat::Request {
        group_id: group.into(),
        member_id: member_id.as_str().into(),
        subscribed_topic_names: Some(vec![QUEUE.into()]),
        ..Default::default()
    };
    let assigned = poll("the member of a share group has a partition", || {
        let response = session.call(Route::Group(group), 1, &heartbeat)?;
        heartbeat.member_epoch = response.member_epoch;
        Ok(response.assignment.and_then(|mut assignment| assignment.topic_partitions.pop()))
    })?;
    let mut request = share_fetch::Request {
        group_id: Some(group.into()),
        member_id: Some(member_id.into()),
        max_wait_ms: 300,
        min_bytes: 1,
        max_records: 100,
        batch_size: 100,
        ..Default::default()
    };
    let mut acknowledgement_batches = Vec::new();
    let fetched = (0..FETCHES).chain([-1]).try_for_each(|epoch| {
        request.share_session_epoch = epoch;
        request.topics.clear();
        // The last request of a session must not add partitions.
        if epoch == 0 || !acknowledgement_batches.is_empty() {
            let acknowledgement_batches = std::mem::take(&mut acknowledgement_batches);
            let partitions = vec![FetchPartition { partition_index: 0, acknowledgement_batches }];
            request.topics.push(FetchTopic { topic_id: assigned.topic_id, partitions });
        }
        let response = session.call_once(Route::Leader(QUEUE), 2, &request, &[])?;
        let data = response.responses.first().and_then(|topic| topic.partitions.first());
        receive(&data.map(acquired_numbers).unwrap_or_default());
        let ranges = data.iter().flat_map(|data| &data.acquired_records);
        acknowledgement_batches.extend(ranges.map(|range| AcknowledgementBatch {
            first_offset: range.first_offset,
            last_offset: range.last_offset,
            acknowledge_types: vec![Acknowledge::Accept as i8],
        }));
        Ok::<(), ErrorCode>(())
    });
    heartbeat.member_epoch = -1;
    session.call(Route::Group(group), 1, &heartbeat)?;
    fetched.map_err(|error| format!("ShareFetch failed with {}", error.name()))
}

fn acquired_numbers(data: &PartitionData) -> Vec<u64> {
    let bytes = data.records.as_ref().and_then(Records::in_memory).cloned().unwrap_or_default();
    let mut numbers = Vec::new();
    for batch in split_batches(bytes).map_while(Result::ok) {
        // Each batch has one record.
        let offset = batch.header().base_offset;
        if data
            .acquired_records
            .iter()
            .any(|it| (it.first_offset..=it.last_offset).contains(&offset))
        {
            let view = batch.view();
            let record = view.records().and_then(|mut records| records.next()?.ok());
            numbers.push(number_and_age(record.expect("a valid record")).0);
        }
    }
    numbers
}
