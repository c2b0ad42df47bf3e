//! The context of an operation on one group: the time, config, timers and the event's outcome.

use std::sync::Arc;

use controller::MetadataImage;
use protocol_codec::ErrorCode;
use protocol_codec::StrBytes;
use protocol_codec::messages::{join_group, sync_group};
use protocol_codec::records::Compression;
use protocol_codec::records::compression::compress;

use super::GroupConfig;
use super::charges::Charges;
use super::event::{GroupResponse, Now, Outcome, Token};
use super::record::{GroupRecord, STRING_BYTES_MAX};
use super::timer::{TimerKey, Timers};
use crate::group::metrics::GroupEvent;
use crate::runtime::log::DECOMPRESSED_BATCH_BYTES_MAX;
use crate::runtime::machine::MachineRecord as _;

/// An upper bound on the size of a batch with one offset, whose group, topic and metadata are bounded strings.
const OFFSET_BYTES_MAX: usize = 4 * STRING_BYTES_MAX;

#[derive(Debug)]
pub(crate) struct Context<'a> {
    pub(super) now: Now,
    pub(super) config: &'a GroupConfig,
    /// The latest metadata image that the state machine has applied.
    pub(super) image: &'a Arc<MetadataImage>,
    pub(super) timers: &'a mut Timers,
    pub(super) charges: &'a mut Charges,
    pub(super) out: &'a mut Outcome,
}

impl Context<'_> {
    /// Adds `times` to the metric of `event`.
    pub(super) fn count(&self, event: GroupEvent, times: usize) {
        self.config.metrics.record(event, times);
    }

    /// Sets the member's session to expire in `timeout_ms`.
    pub(super) fn set_session(
        &mut self,
        group_id: &StrBytes,
        member_id: &StrBytes,
        timeout_ms: i32,
    ) {
        let key = TimerKey::Session { group: group_id.clone(), member: member_id.clone() };
        self.timers.set(key, self.now.ms.saturating_add(i64::from(timeout_ms.max(0))));
    }

    pub(super) fn cancel_session(&mut self, group_id: &StrBytes, member_id: &StrBytes) {
        let key = TimerKey::Session { group: group_id.clone(), member: member_id.clone() };
        self.timers.cancel(&key);
    }

    pub(super) fn set_timer(&mut self, key: TimerKey, delay_ms: i32) {
        self.timers.set(key, self.now.ms.saturating_add(i64::from(delay_ms.max(0))));
    }

    /// Returns whether a record is within `max.message.bytes`. As in Kafka, the limit applies after compression.
    pub(super) fn record_fits(&self, record: &GroupRecord) -> bool {
        let size = record.batch_size();
        let max = self.config.record_bytes_max;
        let codec = self.config.compression;
        if size <= max || codec == Compression::None || size > DECOMPRESSED_BATCH_BYTES_MAX {
            return size <= max;
        }
        let Ok((_, Some(value))) = record.encode() else { return false };
        let mut compressed = Vec::new();
        compress(codec, None, &value, &mut compressed).is_ok()
            && size - value.len() + compressed.len() <= max
    }

    /// Returns whether an offset record fits in a batch. It always does unless `max.message.bytes` is small.
    pub(super) fn offset_fits(&self, record: &GroupRecord) -> bool {
        let max = self.config.record_bytes_max;
        max >= OFFSET_BYTES_MAX || record.batch_size() <= max
    }

    pub(super) fn reply_join(&mut self, token: Token, response: join_group::Response) {
        self.out.reply(token, GroupResponse::Join(Box::new(response)));
    }

    pub(super) fn reply_join_error(
        &mut self,
        token: Token,
        member_id: &StrBytes,
        error: ErrorCode,
    ) {
        let response = join_group::Response {
            error_code: error.into(),
            member_id: member_id.clone(),
            ..Default::default()
        };
        self.reply_join(token, response);
    }

    pub(super) fn reply_sync_error(&mut self, token: Token, error: ErrorCode) {
        let response = sync_group::Response { error_code: error.into(), ..Default::default() };
        self.out.reply(token, GroupResponse::Sync(response));
    }
}
