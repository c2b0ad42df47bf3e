//! The leader's side of a connection whose responses may go through a [`ReplicationTransport`].
//!
//! The leader withholds new records until a *tick*, so that the responses for all followers share one upload. A response that
//! cannot wait, such as one with an error or a new high watermark, goes out without records.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::{io, mem};

use broker_replication::fetch_session::FetchSession;
use broker_replication::transport::{Recipient, ReplicationTransport};
use broker_security::context::RequestContext;
use bytes::BytesMut;
use parking_lot::Mutex;
use protocol_codec::messages::Message;
use protocol_codec::messages::fetch::{Request, Response};
use protocol_codec::wire::{Encoded, Writer};
use storage::fs::read_exact_at;
use storage::{FileRegion, LogSlices};
use tokio::time::Instant;

use super::FetchReply;
use super::read::PartitionRead;
use super::reader::Follower;
use crate::broker::Broker;

/// This many bytes of records do not wait for the tick. Two such responses make an object that a store takes quickly.
const TICK_BYTES: usize = 4 << 20;

/// While records wait, the partitions are read this often per tick instead of after each append.
const READS_PER_TICK: u32 = 10;

/// The fetch of a follower whose topics have `barnabas.replication.transport=bucket`.
pub(super) struct TransportFetch<'a> {
    broker: &'a Broker,
    transport: &'a Arc<dyn ReplicationTransport>,
    recipient: Recipient,
    /// Whether the last read was cut off for a follower that is falling behind.
    has_backlog: AtomicBool,
    phase: &'a Mutex<Phase>,
}

/// The state of a connection between its ticks.
#[derive(Clone, Copy, Debug, Default)]
enum Phase {
    #[default]
    Idle,
    /// Records wait for the tick at this time.
    Withholding(Instant),
    /// Records were sent, so more are likely. Until this time, a fetch waits for them even if its own time has expired.
    Expecting(Instant),
}

impl<'a> TransportFetch<'a> {
    /// Returns `None` for an ordinary fetch.
    pub(super) fn of(
        broker: &'a Broker,
        context: &'a RequestContext,
        follower: Follower,
        request: &Request,
    ) -> Option<Self> {
        let transport = broker.node().transport.as_ref().filter(|_| request.barnabas_transport)?;
        let accepts_pointers = request.barnabas_accepts_pointer;
        let recipient =
            Recipient { broker_id: follower.broker_id(), accepts_pointers, is_urgent: false };
        let phase = context.connection.extensions.get();
        Some(Self { broker, transport, recipient, has_backlog: false.into(), phase })
    }

    fn recipient(&self) -> Recipient {
        let is_stopping = self.broker.replicas().leadership_transfer().has_started();
        Recipient { is_urgent: is_stopping || self.has_backlog.load(Relaxed), ..self.recipient }
    }

    /// Notes whether a size limit has cut off a partition whose follower is falling behind. The bucket carries only one such
    /// response per upload and download, so producers that do not wait for the followers could push them out of the ISR.
    pub(super) fn check_backlog(&self, session: &FetchSession, reads: &[PartitionRead]) {
        let cut_off = session.active().zip(reads).filter(|(_, read)| read.data.slices.is_full);
        let mut partitions = cut_off.filter_map(|(entry, _)| entry.partition.as_ref().ok());
        let has_backlog = partitions.any(|it| it.is_falling_behind(self.recipient.broker_id));
        self.has_backlog.store(has_backlog, Relaxed);
    }

    /// Removes the records from `reads` unless they are due. Returns the time of the next read, or `None` if the
    /// connection is idle or has records to send.
    pub(super) fn withhold(&self, reads: &mut [PartitionRead], is_full: bool) -> Option<Instant> {
        let mut phase = self.phase.lock();
        let previous = mem::take(&mut *phase);
        let interval = self.transport.interval(self.recipient())?;
        let now = Instant::now();
        let next_read = now + interval / READS_PER_TICK;
        let bytes: usize = reads.iter().map(|read| read.data.slices.len()).sum();
        let tick = match previous {
            Phase::Expecting(until) if bytes == 0 && now < until => {
                *phase = previous;
                return Some(next_read);
            }
            _ if bytes == 0 => return None,
            _ if is_full || bytes >= TICK_BYTES => now,
            Phase::Withholding(tick) => tick,
            Phase::Idle | Phase::Expecting(_) => self.transport.next_tick(),
        };
        if tick <= now {
            *phase = Phase::Expecting(now + interval);
            return None;
        }
        *phase = Phase::Withholding(tick);
        reads.iter_mut().for_each(|read| read.data.slices = LogSlices::default());
        Some(next_read.min(tick))
    }

    /// Returns a reply with a pointer to `reply`, or `reply` itself if it has no records or the transport declines.
    pub(super) async fn send(&self, reply: FetchReply, version: i16) -> FetchReply {
        let mut writer = Writer::new(BytesMut::new());
        if reply.regions.is_empty() || reply.response.encode(&mut writer, version).is_err() {
            return reply;
        }
        let encoded = writer.finish();
        let fill = |out: &mut [u8]| flatten(&encoded, &reply.regions, out);
        let upload = self.transport.clone().upload(self.recipient(), encoded.len(), &fill);
        let Some(barnabas_pointer) = upload.await else { return reply };
        let response = Response { barnabas_pointer, ..Response::default() };
        FetchReply { response, regions: Vec::new(), is_for_broker: true }
    }
}

/// Writes `encoded` with the records of its `regions` to `out`, which has the length of `encoded`.
fn flatten(encoded: &Encoded, regions: &[Vec<FileRegion>], mut out: &mut [u8]) -> io::Result<()> {
    let mut take = |len: usize| out.split_off_mut(..len).ok_or(io::ErrorKind::WriteZero);
    let mut written = 0;
    for (splice, regions) in encoded.splices.iter().zip(regions) {
        take(splice.at - written)?.copy_from_slice(&encoded.buf[written..splice.at]);
        written = splice.at;
        for region in regions {
            read_exact_at(&*region.file, take(region.len)?, region.position)?;
        }
    }
    take(encoded.buf.len() - written)?.copy_from_slice(&encoded.buf[written..]);
    Ok(())
}
