//! Non-blocking TCP sockets.
//!
//! The segments of a connection arrive once and in order, but they can arrive after their sender has given up. A blocked
//! link delays them until a retransmission succeeds.

use std::collections::VecDeque;
use std::io::Read as _;
use std::mem;
use std::time::Duration;

use libc::{EAGAIN, EPOLLERR, EPOLLHUP, EPOLLIN, EPOLLOUT, EPOLLRDHUP, c_int};

use super::descriptors::{FIRST_FD, Fd, Kind};
use super::scheduler::Event;
use super::{CLIENTS, Kernel, MachineId};

/// The bytes that a socket can send before its peer reads. It is small, so that large messages need several writes.
pub(super) const WINDOW_BYTES: usize = 16 << 10;

const LATENCY_MIN: Duration = Duration::from_micros(100);
const RETRANSMISSION_MAX: Duration = Duration::from_secs(2);

/// Longer than the timeouts of requests between nodes.
const DELAY_MAX: Duration = Duration::from_secs(40);

/// The longest delay of a late request, and the longest time until the next one of its API.
const LATE_REQUEST_MAX: Duration = Duration::from_secs(6);

pub(super) type Endpoint = (MachineId, u16);

/// The result of a system call, or its `errno`.
pub(super) type SysResult<T> = Result<T, c_int>;

enum Segment {
    Syn,
    SynAck,
    Data(Vec<u8>),
    Fin,
    Reset,
}

#[derive(Default)]
pub(super) struct Socket {
    pub(super) local: Endpoint,
    pub(super) remote: Endpoint,
    pub(super) error: Option<c_int>,
    peer: Option<Fd>,
    backlog: VecDeque<Fd>,
    outgoing: Vec<Segment>,
    received: VecDeque<u8>,
    /// The bytes that this socket has sent and its peer has not read.
    unread_bytes: usize,
    is_connected: bool,
    is_read_closed: bool,
    is_write_closed: bool,
    is_closed: bool,
}

impl Socket {
    /// Returns the epoll events.
    pub(super) fn readiness(&self) -> c_int {
        let flag = |is_set: bool, flag| if is_set { flag } else { 0 };
        flag(!self.received.is_empty() || !self.backlog.is_empty(), EPOLLIN)
            | flag(self.is_connected && self.unread_bytes < WINDOW_BYTES, EPOLLOUT)
            | flag(self.is_read_closed, EPOLLIN | EPOLLRDHUP)
            | flag(self.is_read_closed && self.is_write_closed, EPOLLOUT | EPOLLHUP)
            | flag(self.error.is_some(), EPOLLERR)
    }
}

impl Kernel {
    pub(super) fn open_socket(&mut self) -> Fd {
        let ephemeral_port = 0x8000 | self.descriptors.len() as u16;
        let local = (self.machine_id(), ephemeral_port);
        self.open(Kind::Socket(Socket { local, ..Socket::default() }))
    }

    pub(super) fn socket(&mut self, fd: Fd) -> &mut Socket {
        let Kind::Socket(socket) = &mut self.descriptor(fd).kind else {
            panic!("descriptor {fd} is not a socket")
        };
        socket
    }

    pub(super) fn listen(&mut self, fd: Fd) {
        let local = self.socket(fd).local;
        self.listeners.insert(local, fd);
    }

    pub(super) fn accept(&mut self, fd: Fd) -> SysResult<Fd> {
        self.socket(fd).backlog.pop_front().ok_or(EAGAIN)
    }

    pub(super) fn connect(&mut self, fd: Fd, remote: Endpoint) {
        self.socket(fd).remote = remote;
        self.enqueue(fd, Segment::Syn);
    }

    pub(super) fn send(&mut self, fd: Fd, mut bytes: Vec<u8>) -> SysResult<usize> {
        let socket = self.socket(fd);
        if socket.is_write_closed {
            return Err(libc::EPIPE);
        }
        if socket.unread_bytes == WINDOW_BYTES {
            return Err(EAGAIN);
        }
        bytes.truncate(WINDOW_BYTES - socket.unread_bytes);
        let sent = bytes.len();
        socket.unread_bytes += sent;
        self.trace(protocol_codec::records::crc32c(&bytes).into());
        self.enqueue(fd, Segment::Data(bytes));
        Ok(sent)
    }

    pub(super) fn receive(&mut self, fd: Fd, bytes_max: usize) -> SysResult<Vec<u8>> {
        let socket = self.socket(fd);
        let Some(peer) = socket.peer.filter(|_| !socket.received.is_empty()) else {
            let error = socket.error.take().or((!socket.is_read_closed).then_some(EAGAIN));
            return error.map_or(Ok(Vec::new()), Err);
        };
        let mut bytes = vec![0; bytes_max.min(socket.received.len())];
        socket.received.read_exact(&mut bytes).expect("the bytes have been received");
        if self.socket(peer).unread_bytes == WINDOW_BYTES {
            self.notify(peer);
        }
        self.socket(peer).unread_bytes -= bytes.len();
        Ok(bytes)
    }

    pub(super) fn shutdown(&mut self, fd: Fd, how: c_int) {
        let socket = self.socket(fd);
        socket.is_read_closed |= how != libc::SHUT_WR;
        if how != libc::SHUT_RD
            && !mem::replace(&mut socket.is_write_closed, true)
            && socket.peer.is_some()
        {
            self.enqueue(fd, Segment::Fin);
        }
        self.notify(fd);
    }

    /// Closes a socket. Other descriptors hold nothing that must be released.
    pub(super) fn close(&mut self, fd: Fd) {
        let Kind::Socket(socket) = &mut self.descriptor(fd).kind else { return };
        socket.is_closed = true;
        if socket.peer.is_none() {
            socket.outgoing.clear();
        }
        let backlog = mem::take(&mut socket.backlog);
        if !mem::take(&mut socket.received).is_empty() {
            self.enqueue(fd, Segment::Reset);
        }
        self.watch(fd, None);
        self.shutdown(fd, libc::SHUT_RDWR);
        self.listeners.retain(|_, listener| *listener != fd);
        backlog.into_iter().for_each(|unaccepted| self.close(unaccepted));
    }

    pub(super) fn close_sockets(&mut self, machine: MachineId) {
        let is_off = self.hardware(machine).is_off;
        for fd in (FIRST_FD..).take(self.descriptors.len()) {
            if matches!(&self.descriptor(fd).kind, Kind::Socket(it) if it.local.0 == machine) {
                self.close(fd);
                // Data may already be in the network.
                self.socket(fd).outgoing.retain(|it| !is_off || matches!(it, Segment::Data(_)));
            }
        }
    }

    fn enqueue(&mut self, fd: Fd, segment: Segment) {
        let outgoing = &mut self.socket(fd).outgoing;
        outgoing.push(segment);
        if outgoing.len() == 1 {
            let is_late = self.rng.f64() < self.conditions.delay_probability;
            let longest = if is_late { DELAY_MAX } else { self.conditions.latency };
            let delay = LATENCY_MIN + longest.mul_f64(self.rng.f64() * self.rng.f64());
            self.delayed_until = self.delayed_until.max(self.now + delay);
            self.schedule(delay, Event::Transmit(fd));
        }
    }

    fn is_blocked(&mut self, from: Endpoint, to: Endpoint) -> bool {
        let now = self.now;
        let blocked_until = &self.hardware(from.0).blocked_until;
        let is_blocked = |port| blocked_until.get(&(to.0, port)).is_some_and(|until| *until > now);
        [None, Some(from.1), Some(to.1)].into_iter().any(is_blocked) || self.hardware(to.0).is_off
    }

    /// Delivers the queued segments of a socket, or schedules their retransmission.
    pub(super) fn transmit(&mut self, fd: Fd) {
        let &mut Socket { local, remote, peer, ref outgoing, .. } = self.socket(fd);
        if outgoing.is_empty() {
            return;
        }
        if self.is_blocked(local, remote) {
            let delay = RETRANSMISSION_MAX.mul_f64(self.rng.f64());
            self.schedule(delay, Event::Transmit(fd));
            return;
        }
        let segments = mem::take(&mut self.socket(fd).outgoing);
        match peer {
            None => self.receive_syn(fd, local, remote),
            Some(_) if self.is_late_request(fd, &segments) => {
                self.deliver(fd, Segment::Reset);
                self.socket(fd).outgoing = segments;
                let delay = LATE_REQUEST_MAX.mul_f64(self.rng.f64());
                self.schedule(delay, Event::Transmit(fd));
            }
            Some(peer) if self.rng.f64() < self.conditions.reset_probability => {
                self.deliver(fd, Segment::Reset);
                self.deliver(peer, Segment::Reset);
            }
            Some(peer) => segments.into_iter().for_each(|segment| self.deliver(peer, segment)),
        }
    }

    /// Selects requests by time for each API. With a fixed probability, nearly all would be fetches and heartbeats.
    fn is_late_request(&mut self, fd: Fd, segments: &[Segment]) -> bool {
        let &mut Socket { local, remote, is_write_closed, .. } = self.socket(fd);
        let [Segment::Data(bytes), ..] = segments else { return false };
        // A request starts with its size in four bytes, and its API key.
        let [0, 0, _, _, high, low, ..] = bytes[..] else { return false };
        let is_late = self.conditions.has_late_requests
            && local.0 != CLIENTS
            && !is_write_closed
            && self.listeners.contains_key(&remote)
            && self.next_late_request.get(&[high, low]).is_none_or(|time| *time < self.now);
        if is_late {
            let next = self.now + LATE_REQUEST_MAX.mul_f64(self.rng.f64());
            self.next_late_request.insert([high, low], next);
        }
        is_late
    }

    fn receive_syn(&mut self, client: Fd, remote: Endpoint, local: Endpoint) {
        let socket =
            Socket { local, remote, peer: Some(client), is_connected: true, ..Socket::default() };
        let server = self.open(Kind::Socket(socket));
        self.socket(client).peer = Some(server);
        match self.listeners.get(&local).copied() {
            Some(listener) => {
                self.socket(listener).backlog.push_back(server);
                self.notify(listener);
                self.enqueue(server, Segment::SynAck);
            }
            None => self.enqueue(server, Segment::Reset),
        }
    }

    fn deliver(&mut self, fd: Fd, segment: Segment) {
        let socket = self.socket(fd);
        match segment {
            Segment::Data(_) if socket.is_closed => self.enqueue(fd, Segment::Reset),
            Segment::Data(_) if socket.is_read_closed => {}
            Segment::Data(bytes) => socket.received.extend(bytes),
            Segment::Syn | Segment::SynAck => socket.is_connected = true,
            Segment::Fin => socket.is_read_closed = true,
            Segment::Reset => {
                let error = if socket.is_connected { libc::ECONNRESET } else { libc::ECONNREFUSED };
                socket.is_read_closed = true;
                socket.is_write_closed = true;
                socket.error = Some(error);
                socket.outgoing.clear();
            }
        }
        self.notify(fd);
    }
}
