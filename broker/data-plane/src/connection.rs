//! The task that serves one client connection.
//!
//! Requests start in arrival order, their handlers are polled on this task, and responses are sent in order. A Produce
//! can overlap with a Produce that waits for fsync or replication, and a follower's Fetch with its earlier ones. Any other
//! request starts after all earlier ones have finished, so a client reads its own writes. The task stops reading while
//! the client does not read its responses or is throttled (KIP-219).

pub mod acceptor;
mod close_reason;
pub mod pending;

use std::future::poll_fn;
use std::io;
use std::net::Shutdown;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use broker_security::context::ConnectionInfo;
use broker_transport::auth_deadline::AuthDeadline;
use broker_transport::input::Input;
use broker_transport::min_read_rate;
use broker_transport::min_read_rate::SlowRequest;
use broker_transport::output::{Output, WriteStatus};
use broker_transport::protocol_sniff;
use broker_transport::protocol_sniff::WrongProtocol;
use broker_transport::stream::Transport;
use bytes::Bytes;
use node_common::watchdog;
use node_common::watchdog::Registration;
use storage::GroupCommitScope;
use tokio::time::{Instant, Sleep};

use self::close_reason::is_disconnect;
use self::pending::InFlightRequests;
use crate::broker::Broker;
use crate::dispatch;
use crate::dispatch::backlog::BacklogWait;
use crate::net::NetContext;
use crate::net::open_connections::ConnectionPermit;
use crate::response::Fault;

pub use close_reason::CloseReason;

/// No new request starts while more than this many bytes are unsent.
const OUTPUT_BYTES_MAX: usize = 1 << 20;

/// The number of pipelined requests that a connection starts before it yields to other tasks.
const REQUESTS_PER_YIELD: usize = 64;

/// The time between an isolated broker's last response and the end of the connection. If librdkafka loses its last
/// connection while it still processes a Metadata response, it cancels its rebootstrap and never starts another.
const REDIRECT_CLOSE_DELAY: Duration = Duration::from_millis(250);

/// How long a client may leave responses unread when response memory is low. It is also how long a half-closed
/// connection waits for a pending response.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a connection that holds processing memory may take to read its responses while other requests wait for it.
const CHARGED_WRITE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a half-closed connection waits for a long poll. This exceeds the usual wait of a Fetch, but soon frees the
/// socket of a client that has disconnected.
const LINGER_TIME: Duration = Duration::from_secs(2);

/// Requests up to this size that may wait for a long time are copied, which frees the read buffer. Consumers spend most
/// of their time in such waits.
const COPIED_FRAME_BYTES_MAX: usize = 4 << 10;

/// Serves one connection until it closes. `auth_deadline` is the time that the client has left to authenticate.
/// Returns the transport if the connection has assumed another identity instead.
pub async fn serve(
    transport: Transport,
    broker: &Broker,
    info: Arc<ConnectionInfo>,
    permit: &ConnectionPermit,
    auth_deadline: AuthDeadline,
) -> Option<Transport> {
    let net = broker.net();
    let idle = net.settings().idle_max;
    let needs_auth = info.is_unauthenticated();
    let (budget, frame_bytes_max) = if needs_auth {
        let bytes_max = broker.config().sasl.listener(&info.listener).map(|it| it.max_receive_size);
        (&net.unauth_budget, bytes_max.unwrap_or(0))
    } else {
        permit.mark_authenticated();
        (&net.budget, net.settings().frame_bytes_max)
    };
    let mut connection = Connection {
        watched: watch(&transport),
        transport,
        net,
        broker,
        info: &info,
        permit,
        input: Input::new(net.pool.clone(), budget.share_of(&info), frame_bytes_max),
        output: Output::default(),
        pending: InFlightRequests::new(&net.waiting, &info, broker),
        is_blocked: false,
        client_has_closed: false,
        auth_deadline: needs_auth.then_some(auth_deadline),
        is_first_frame: true,
        requests_until_yield: REQUESTS_PER_YIELD,
        muted_until: None,
        backlog: BacklogWait::default(),
        idle,
        last_activity: Instant::now(),
        timer: Box::pin(tokio::time::sleep(idle)),
    };
    let task = connection.watched.task();
    let reason = task.run(pin!(connection.run())).await.unwrap_or(CloseReason::HungDisk);
    connection.backlog.close(broker, &info);
    if let CloseReason::Assumed = reason {
        return Some(connection.transport);
    }
    close_reason::log_close(&info, &reason);
    if let CloseReason::WrongProtocol(WrongProtocol::Http) = reason {
        connection.output.push(Bytes::from_static(protocol_sniff::HTTP_RESPONSE));
        let _ = connection.output.try_write(&mut connection.transport);
    }
    if matches!(reason, CloseReason::Request(Fault::Rejected(_)))
        && broker.connectivity().is_isolated()
    {
        tokio::time::sleep(REDIRECT_CLOSE_DELAY).await;
    }
    connection.transport.send_close_notify();
    None
}

/// Has the watchdog shut the socket down if the connection's task gets stuck, so that the client retries without
/// waiting for its request timeout. The caller must drop the result before `transport`.
fn watch(transport: &Transport) -> Registration {
    let descriptor = transport.socket().as_raw_fd();
    Registration::new(move || {
        #[expect(unsafe_code, reason = "a duplicate would double the descriptors per connection")]
        // SAFETY: This callback cannot run after the registration is dropped, and the socket is open until then.
        let socket = unsafe { BorrowedFd::borrow_raw(descriptor) };
        if let Err(error) = socket2::SockRef::from(&socket).shutdown(Shutdown::Both) {
            tracing::debug!(%error, "Cannot shut down a connection that a hung disk blocks");
        }
    })
}

struct Connection<'a> {
    /// Declared before `transport`, so that it is dropped first; see [`watch`].
    watched: Registration,
    transport: Transport,
    net: &'a NetContext,
    broker: &'a Broker,
    info: &'a Arc<ConnectionInfo>,
    permit: &'a ConnectionPermit,
    input: Input,
    output: Output,
    pending: InFlightRequests<'a>,
    /// Whether a complete request is waiting for earlier ones to finish.
    is_blocked: bool,
    client_has_closed: bool,
    /// Set until the client has authenticated.
    auth_deadline: Option<AuthDeadline>,
    is_first_frame: bool,
    /// The number of requests that may start before the task yields.
    requests_until_yield: usize,
    /// While throttled, nothing is read or started before this time.
    muted_until: Option<Instant>,
    backlog: BacklogWait,
    idle: Duration,
    last_activity: Instant,
    /// Fires no later than the next timeout check. See [`Connection::deadline`].
    timer: Pin<Box<Sleep>>,
}

/// The event that woke a waiting connection.
enum Event {
    /// The next response is ready, or a blocked request can start.
    Response,
    Readable,
    Timer,
    /// The client closed the connection while reading was paused.
    Closed,
}

impl Connection<'_> {
    async fn run(&mut self) -> CloseReason {
        loop {
            let more = match poll_fn(|cx| Poll::Ready(self.start_requests(cx))).await {
                Ok(more) => more,
                Err(reason) => return self.end_after_flush(reason).await,
            };
            if let Err(reason) = self.flush().await {
                return reason;
            }
            if more {
                if self.requests_until_yield == 0 {
                    self.requests_until_yield = REQUESTS_PER_YIELD;
                    tokio::task::yield_now().await;
                }
                continue;
            }
            if self.pending.is_empty() {
                if self.client_has_closed {
                    return CloseReason::ByClient;
                }
                if self.net.is_draining() {
                    return CloseReason::Shutdown;
                }
            }
            if let Err(reason) = self.wait().await {
                return reason;
            }
        }
    }

    /// Starts the requests that have arrived and may start. Returns `true` if more can start after a flush or a yield.
    fn start_requests(&mut self, cx: &mut Context<'_>) -> Result<bool, CloseReason> {
        let mut group_commit = None;
        loop {
            let throttle =
                self.pending.take_finished(&mut self.output, &self.net.response_budget)?;
            self.mute(throttle);
            if self.info.successor.get().is_some() && self.pending.is_empty() {
                return Err(CloseReason::Assumed);
            }
            if self.auth_deadline.is_some() && !self.info.is_unauthenticated() {
                self.auth_deadline = None;
                self.permit.mark_authenticated();
                let frame_bytes_max = self.net.settings().frame_bytes_max;
                self.input.set_limits(self.net.budget.share_of(self.info), frame_bytes_max);
            }
            if self.info.take_lifted_frame_limit() {
                self.input.set_limits(self.net.budget.share_of(self.info), usize::MAX);
            }
            if self.output.bytes() > OUTPUT_BYTES_MAX || self.requests_until_yield == 0 {
                return Ok(true);
            }
            if watchdog::is_abandoned() {
                return Err(CloseReason::HungDisk);
            }
            if self.net.is_draining() || self.muted_until.is_some() {
                return Ok(false);
            }
            let Some(frame) = self.take_frame()? else { return Ok(false) };
            // Consecutive Produce requests share one fsync. Other requests must not delay it.
            if dispatch::is_produce(&frame) {
                group_commit.get_or_insert_with(GroupCommitScope::enter);
            } else {
                group_commit = None;
            }
            let may_wait = frame.len() <= COPIED_FRAME_BYTES_MAX && !dispatch::overlaps(&frame);
            let frame = if may_wait { Bytes::copy_from_slice(&frame) } else { frame };
            let request = dispatch::start(self.broker, self.info, frame)?;
            self.pending.start(request, cx);
            self.requests_until_yield -= 1;
        }
    }

    fn mute(&mut self, throttle: Duration) {
        if !throttle.is_zero() {
            let until = Instant::now() + throttle;
            self.muted_until = Some(self.muted_until.map_or(until, |muted| muted.max(until)));
        }
    }

    /// Ends throttling if its time has passed, and restarts the idle timer. Returns whether it did.
    fn unmute_if_due(&mut self) -> bool {
        let is_due = self.muted_until.is_some_and(|until| until <= Instant::now());
        if is_due {
            self.muted_until = None;
            self.last_activity = Instant::now();
        }
        is_due
    }

    /// Returns the next frame if it is complete and may start.
    fn take_frame(&mut self) -> Result<Option<Bytes>, CloseReason> {
        if self.is_first_frame {
            let Some(first) = self.input.first_bytes() else { return Ok(None) };
            if let Some(protocol) = protocol_sniff::detect(first) {
                return Err(CloseReason::WrongProtocol(protocol));
            }
            self.is_first_frame = false;
        }
        let arrived = self.input.peek_frame()?;
        self.is_blocked = arrived.is_some_and(|frame| !self.pending.may_start(frame));
        if self.is_blocked {
            return Ok(None);
        }
        let delay = self.backlog.check(self.broker, self.info, &self.transport, arrived);
        self.mute(delay.ok_or(CloseReason::ByClient)?);
        if self.muted_until.is_some() {
            return self.check_timeouts(false).map(|()| None);
        }
        let frame = self.input.next_frame()?;
        if frame.is_some() && self.input.is_within_frame() {
            // The remaining bytes start the next frame, so restart its timer.
            self.last_activity = Instant::now();
        }
        Ok(frame)
    }

    /// Sends the responses that are already complete before the connection closes.
    async fn end_after_flush(&mut self, reason: CloseReason) -> CloseReason {
        let _ = self.pending.take_finished(&mut self.output, &self.net.response_budget);
        match self.flush().await {
            Ok(()) => reason,
            Err(_) => reason,
        }
    }

    async fn flush(&mut self) -> Result<(), CloseReason> {
        if self.output.is_empty() {
            return Ok(());
        }
        let started = Instant::now();
        let mut stalled_since = started;
        let mut unsent = self.output.bytes();
        self.net.socket_buffers.grow_if_busy(self.info, self.transport.socket(), unsent);
        loop {
            match self.output.try_write(&mut self.transport)? {
                WriteStatus::All => {
                    self.last_activity = Instant::now();
                    return Ok(());
                }
                WriteStatus::Yield => tokio::select! {
                    biased;
                    () = self.output.wait_for_turn() => {}
                    () = poll_fn(|cx| self.pending.poll_queued(cx)) => {}
                },
                WriteStatus::Full => {
                    if self.output.bytes() < unsent {
                        unsent = self.output.bytes();
                        stalled_since = Instant::now();
                    }
                    let now = Instant::now();
                    if let Some(auth_deadline) = &mut self.auth_deadline {
                        auth_deadline.resume(now);
                    }
                    if now >= started + CHARGED_WRITE_TIMEOUT
                        && self.net.processing.blocks_others(self.info)
                    {
                        self.net.processing.count_rejection();
                        return Err(CloseReason::BlocksOthers);
                    }
                    if self.input.must_give_way() {
                        return Err(SlowRequest::StarvesPrincipal.into());
                    }
                    let stall_max = self.idle.min(STALL_TIMEOUT);
                    let holds_memory =
                        self.info.is_charged() || self.input.large_frame_bytes().is_some();
                    let check_after = if holds_memory { CHARGED_WRITE_TIMEOUT } else { stall_max };
                    let until = self.cap_to_auth_deadline(now + check_after);
                    let writable = tokio::select! {
                        biased;
                        writable = tokio::time::timeout_at(until, self.transport.writable()) => writable,
                        () = poll_fn(|cx| self.pending.poll_queued(cx)) => continue,
                    };
                    if let Some(auth_deadline) = &mut self.auth_deadline {
                        auth_deadline.pause(Instant::now());
                    }
                    match writable {
                        Ok(writable) => writable?,
                        Err(_) if self.auth_deadline.is_some() => {
                            return Err(CloseReason::AuthTimeout);
                        }
                        Err(_) if stalled_since.elapsed() < stall_max => {}
                        Err(_) if self.may_stall(stalled_since.elapsed()) => {}
                        Err(_) => return Err(CloseReason::SlowReader),
                    }
                }
            }
        }
    }

    /// Returns whether the client may keep leaving responses unread: up to the idle timeout, unless it holds scarce
    /// memory.
    fn may_stall(&self, stalled: Duration) -> bool {
        stalled < self.idle
            && !(self.net.response_budget.is_low_on_capacity() && self.output.holds_memory())
    }

    /// Waits for the next event, and reads from the socket if it is readable.
    async fn wait(&mut self) -> Result<(), CloseReason> {
        let waits_alone = self.pending.waits_alone();
        let mut may_read = !self.client_has_closed
            && self.muted_until.is_none()
            && !self.is_blocked
            && self.pending.has_capacity()
            // A large frame would hold its memory for as long as the previous request waits.
            && !(waits_alone && self.input.needs_capacity() && !self.pending.is_fetch_pipeline());
        if self.pending.is_empty() || waits_alone {
            self.input.release();
        }
        if self.pending.is_empty() && !self.input.is_within_frame() {
            self.output.release();
        }
        if let Some(auth_deadline) = self.auth_deadline.as_mut().filter(|_| self.pending.is_empty())
        {
            auth_deadline.resume(Instant::now());
        }
        let deadline = self.cap_to_auth_deadline(self.deadline(may_read));
        if self.timer.deadline() > deadline {
            self.timer.as_mut().reset(deadline);
        }
        loop {
            let event = self.next_event(may_read).await?;
            if let (Event::Response | Event::Readable, Some(auth_deadline)) =
                (&event, &mut self.auth_deadline)
            {
                auth_deadline.pause(Instant::now());
            }
            match event {
                Event::Response => return Ok(()),
                Event::Closed => {
                    self.pending.abandon();
                    return Ok(());
                }
                Event::Timer if self.unmute_if_due() => return Ok(()),
                Event::Timer => self.check_timeouts(may_read)?,
                Event::Readable if self.input.try_prepare()? => return self.read().await,
                Event::Readable if self.pending.is_empty() => {
                    self.wait_for_memory().await?;
                    return self.read().await;
                }
                // No memory is available. The pending requests will release some.
                Event::Readable => may_read = false,
            }
        }
    }

    async fn wait_for_memory(&mut self) -> Result<(), CloseReason> {
        if let Some(bytes) = self.input.large_frame_bytes() {
            let prepared =
                tokio::time::timeout(min_read_rate::memory_timeout(bytes), self.input.prepare())
                    .await;
            prepared.map_err(|_| SlowRequest::Overdue)??;
        } else {
            self.input.prepare().await?;
        }
        // The wait for memory does not count against the client.
        self.last_activity = Instant::now();
        Ok(())
    }

    async fn next_event(&mut self, may_read: bool) -> io::Result<Event> {
        let Self {
            transport, pending, timer, requests_until_yield: turn, client_has_closed, ..
        } = self;
        // While reading is paused, a disconnect is hidden behind unread bytes, so watch for it separately.
        let watches_close = !may_read && !*client_has_closed && pending.ends_with_client();
        let mut closed = watches_close.then(|| Box::pin(transport.closed()));
        let event = poll_fn(|cx| {
            if pending.poll(cx) {
                return Poll::Ready(Ok(Event::Response));
            }
            if may_read && let Poll::Ready(ready) = transport.poll_read_ready(cx) {
                return Poll::Ready(ready.map(|()| Event::Readable));
            }
            if let Some(closed) = &mut closed
                && let Poll::Ready(closed) = closed.as_mut().poll(cx)
            {
                return Poll::Ready(closed.map(|()| Event::Closed));
            }
            let timer = timer.as_mut().poll(cx);
            if timer.is_pending() {
                // The task is about to yield.
                *turn = REQUESTS_PER_YIELD;
            }
            timer.map(|()| Ok(Event::Timer))
        });
        event.await
    }

    /// Reads the available bytes without waiting.
    async fn read(&mut self) -> Result<(), CloseReason> {
        let was_within_frame = self.input.is_within_frame();
        let read = poll_fn(|cx| Poll::Ready(pin!(self.input.read(&mut self.transport)).poll(cx)));
        let Poll::Ready(read) = read.await else { return Ok(()) };
        match read {
            Ok(0) => {
                // The client may have closed only its sending side and still expect responses. Drop any partial frame.
                self.client_has_closed = true;
                self.input.abandon();
                self.last_activity = Instant::now();
                Ok(())
            }
            Ok(bytes) => {
                self.net.socket_buffers.grow_if_busy(self.info, self.transport.socket(), bytes);
                let now = Instant::now();
                self.last_activity = if was_within_frame {
                    min_read_rate::on_time_until(self.last_activity, bytes, now)
                } else {
                    now
                };
                Ok(())
            }
            Err(error) if is_disconnect(&error) => Err(CloseReason::ByClient),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns whether the connection is waiting for the client to complete a partial frame.
    fn waits_for_frame(&self, may_read: bool) -> bool {
        self.muted_until.is_none()
            && self.input.is_within_frame()
            && (may_read || self.pending.is_empty())
    }

    /// Returns the time of the next timeout check.
    fn deadline(&self, may_read: bool) -> Instant {
        if let Some(until) = self.muted_until {
            // A partial large frame may have to give way while the client is throttled.
            let check = self
                .input
                .large_frame_bytes()
                .map(|_| min_read_rate::first_check_at(Instant::now()));
            return check.map_or(until, |check| check.min(until));
        }
        if self.waits_for_frame(may_read) {
            return min_read_rate::first_check_at(self.last_activity);
        }
        if self.client_has_closed {
            let waits = self.pending.ends_with_client();
            let timeout = if waits { LINGER_TIME } else { STALL_TIMEOUT };
            return self.last_activity + self.idle.min(timeout);
        }
        let holds_more = self.input.is_within_frame();
        if !self.pending.is_empty() && !holds_more {
            // The request's own timeout applies, and the client may be idle until then.
            return Instant::now() + self.idle;
        }
        self.last_activity + self.idle
    }

    /// Returns the earlier of `deadline` and the authentication deadline.
    fn cap_to_auth_deadline(&self, deadline: Instant) -> Instant {
        let auth_end = self.auth_deadline.as_ref().and_then(AuthDeadline::ends_at);
        auth_end.map_or(deadline, |at| deadline.min(at))
    }

    fn check_timeouts(&mut self, may_read: bool) -> Result<(), CloseReason> {
        let now = Instant::now();
        if self.auth_deadline.as_ref().and_then(AuthDeadline::ends_at).is_some_and(|at| at <= now) {
            return Err(CloseReason::AuthTimeout);
        }
        if self.input.must_give_way() {
            return Err(SlowRequest::StarvesPrincipal.into());
        }
        let next = if self.waits_for_frame(may_read) {
            let lag = now.saturating_duration_since(self.last_activity);
            now + min_read_rate::check(lag, self.idle, self.input.has_memory_waiters())?
        } else {
            self.deadline(may_read)
        };
        if next > now || self.muted_until.is_some() {
            let next = self.cap_to_auth_deadline(next);
            self.timer.as_mut().reset(next);
            return Ok(());
        }
        Err(if self.input.is_within_frame() {
            SlowRequest::Overdue.into()
        } else {
            CloseReason::Idle
        })
    }
}
