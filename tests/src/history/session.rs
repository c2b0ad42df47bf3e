//! One instance of a client library's producer and consumer, behind an interface that both libraries implement.
//!
//! The instance runs on its own thread, because some calls ignore their timeout. librdkafka can, for example, wait for
//! a dead coordinator until another broker disconnects (confluentinc/librdkafka#5511, #5456).

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

use super::{Key, Offsets, Rebalance, Record, Value};

/// Time after which the outcome of a call is unknown.
const CALL_TIMEOUT: Duration = Duration::from_secs(6);

/// A producer's timeouts for one request and for a record with its retries.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeouts {
    pub(super) request_ms: u32,
    pub(super) delivery_ms: u32,
}

impl Timeouts {
    /// Within one call, a producer repeats an unanswered request and gives up on a record. It then continues with its next
    /// transaction, while the original requests can still arrive.
    pub(super) const WITHIN_CALL: Self = Self { request_ms: 2_000, delivery_ms: 5_000 };

    /// A new instance first fences the unanswered requests, which Kafka would apply to a later transaction (KAFKA-17754).
    pub(super) const AFTER_CALL: Self = Self { request_ms: 9_000, delivery_ms: 10_000 };
}

/// The configuration of an instance.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) bootstrap: String,
    pub(super) topic: String,
    pub(super) group: String,
    /// The value of `group.protocol`.
    pub(super) protocol: &'static str,
    pub(super) timeouts: Timeouts,
    pub(super) transactional_id: Option<String>,
}

/// A call of the producer or the consumer.
#[derive(Clone, Debug)]
pub(super) enum Call {
    Assign,
    Subscribe,
    /// Returns without waiting for the acknowledgement.
    Send(Key, Value),
    /// Waits for the acknowledgement of the oldest send that has been neither awaited nor aborted.
    AwaitSend,
    /// Returns the records that have arrived. After an error, the position of the consumer is undefined.
    Poll,
    Seek(Offsets),
    CommitOffsets(Offsets),
    FetchOffsets,
    InitTransactions,
    Begin,
    SendOffsets(Offsets),
    Commit,
    Abort,
}

/// A part of a call's result.
#[derive(Clone, Debug)]
pub(super) enum Event {
    Record(Record),
    Rebalance(Rebalance),
    /// An acknowledged or a fetched offset.
    Offset(Key, i64),
}

/// The events of a call in their order, or the library's error message.
pub(super) type Reply = Result<Vec<Event>, String>;

/// A producer and a consumer. Dropping them neither finishes their sends nor ends their transaction.
pub(super) trait Instance: Send {
    fn execute(&mut self, call: Call) -> Reply;
}

/// The handle of an instance. Dropping it closes the instance after its current call.
pub(super) struct Session {
    calls: Sender<Call>,
    replies: Receiver<Reply>,
    is_usable: bool,
}

impl Session {
    pub(super) fn start(mut instance: Box<dyn Instance>) -> Self {
        let (calls, received) = channel();
        let (sender, replies) = channel();
        std::thread::spawn(move || {
            received.iter().try_for_each(|call| sender.send(instance.execute(call)).ok())
        });
        Self { calls, replies, is_usable: true }
    }

    /// Executes a call. A timeout makes the session unusable.
    pub(super) fn call(&mut self, call: Call) -> Reply {
        if !self.is_usable {
            return Err("the client has crashed".to_owned());
        }
        self.calls.send(call.clone()).expect("the client has not panicked");
        match self.replies.recv_timeout(CALL_TIMEOUT) {
            Ok(reply) => reply.map_err(|error| format!("{call:?} failed: {error}")),
            Err(RecvTimeoutError::Timeout) => {
                self.crash();
                Err(format!("{call:?} did not return within {CALL_TIMEOUT:?}"))
            }
            Err(RecvTimeoutError::Disconnected) => panic!("the client has panicked in {call:?}"),
        }
    }

    /// Starts a call and crashes, so that the call runs concurrently with the next instance.
    pub(super) fn crash_during(&mut self, call: Call) {
        self.calls.send(call).expect("the client has not panicked");
        self.crash();
    }

    /// Makes all further calls fail.
    pub(super) fn crash(&mut self) {
        self.is_usable = false;
    }

    pub(super) fn is_usable(&self) -> bool {
        self.is_usable
    }
}
