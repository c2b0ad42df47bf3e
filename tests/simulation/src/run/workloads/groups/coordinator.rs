//! The state that the clients of a group share, and their connections to its coordinator.

use std::cell::{Cell, RefCell};
use std::ops::Range;

use protocol_codec::messages::Request;
use protocol_codec::{ErrorCode, StrBytes, Uuid};

use super::history::History;
use crate::kernel::MachineId;
use crate::run::client::{Client, GROUP, error_code};
use crate::run::topics::{PartitionId, Topic};
use crate::run::world::{World, eventually};

/// The member epochs with a special meaning (KIP-848).
pub(super) const JOIN: i32 = 0;
pub(super) const LEAVE: i32 = -1;
pub(super) const STATIC_LEAVE: i32 = -2;

pub(super) const REBALANCE_TIMEOUT_MS: i32 = 5_000;

/// Exceeds the rebalance timeout, for which JoinGroup can wait.
const REQUEST_TIMEOUT_MS: u64 = 6_500;

pub(super) struct Group {
    pub(super) world: &'static World,
    pub(super) id: &'static str,
    pub(super) topic_id: Uuid,
    pub(super) history: RefCell<History>,
    pub(super) is_closing: Cell<bool>,
    partition_count: Cell<i32>,
    member_count: Cell<u32>,
}

impl Group {
    pub(super) async fn new(world: &'static World, id: &'static str) -> &'static Self {
        let missing = || "the metadata lacks the plain topic".to_owned();
        let last = eventually(async || world.partitions(Topic::Plain).pop().ok_or_else(missing));
        let PartitionId { topic_id, index, .. } = last.await;
        Box::leak(Box::new(Self {
            world,
            id,
            topic_id,
            history: RefCell::default(),
            is_closing: Cell::new(false),
            partition_count: Cell::new(index + 1),
            member_count: Cell::new(0),
        }))
    }

    /// Returns the known partitions of the topic. Stale metadata does not reduce them.
    pub(super) fn partitions(&self) -> Range<i32> {
        let listed = self.world.partitions(Topic::Plain).len() as i32;
        self.partition_count.update(|count| count.max(listed));
        0..self.partition_count.get()
    }

    pub(super) fn partition(&self, index: i32) -> PartitionId {
        PartitionId { topic: Topic::Plain, topic_id: self.topic_id, index }
    }

    pub(super) fn new_member_id(&self) -> StrBytes {
        self.member_count.update(|count| count + 1);
        format!("{}-{}", self.id, self.member_count.get()).into()
    }

    /// Makes all members leave.
    pub(super) fn close(&self) {
        self.is_closing.set(true);
        self.world.start_burst();
    }

    /// Reports the error of a check as a violation.
    pub(super) fn verify(&self, result: Result<(), String>) {
        if let Err(reason) = result {
            self.world.violation(format!("in the group {}, {reason}", self.id));
        }
    }
}

pub(super) fn topic_name() -> StrBytes {
    Topic::Plain.name().into()
}

pub(super) struct Coordinator {
    pub(super) world: &'static World,
    pub(super) group_id: StrBytes,
    /// The name of the client in the log.
    name: StrBytes,
    client: Client,
    broker: Option<MachineId>,
}

impl Coordinator {
    pub(super) fn new(world: &'static World, group_id: &str, name: &str) -> Self {
        let client = Client::new(REQUEST_TIMEOUT_MS);
        Self { world, group_id: group_id.into(), name: name.into(), client, broker: None }
    }

    /// Returns whether the next request goes to the same broker as the previous one.
    pub(super) fn is_connected(&self) -> bool {
        self.broker.is_some()
    }

    /// Sends a request once, and fails with the error that `code` finds in the response. After a retriable error, the
    /// request may still take effect, and the next one looks up the coordinator again.
    pub(super) async fn call<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        code: impl FnOnce(&R::Response) -> i16,
    ) -> Result<R::Response, ErrorCode> {
        if self.broker.is_none() {
            self.client = Client::new(REQUEST_TIMEOUT_MS);
            let mut client = Client::new(1_000);
            self.broker = client.find_coordinator(self.world, GROUP, &self.group_id).await.ok();
        }
        let broker = self.broker.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let response = self.client.call(broker, version, request).await.ok();
        let error = response.as_ref().map(code).map_or(ErrorCode::NetworkException, error_code);
        tracing::debug!(broker, "{:?} of {} in {}: {error:?}", R::KEY, self.name, self.group_id);
        if error.is_retriable() {
            self.broker = None;
        }
        response.filter(|_| error == ErrorCode::None).ok_or(error)
    }
}

/// Returns the first code that is an error, or 0.
pub(super) fn first_error(codes: impl IntoIterator<Item = i16>) -> i16 {
    codes.into_iter().find(|code| *code != 0).unwrap_or(0)
}
