//! A TCP relay that delays all bytes, like the network between two availability zones.
//!
//! Each direction of a connection is a delay line: one thread reads and another writes each chunk when it is due, so
//! the delay does not limit the throughput. Threads are used because Tokio's timers round up to a millisecond.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use crate::listener::Listener;

const CHUNK_BYTES: usize = 256 << 10;

/// The most chunks in one direction of a connection. The relay stops reading while this many wait.
const CHUNKS_MAX: usize = 1024;

/// Forwards connections to one address until it is dropped. Open connections last until one side closes them.
#[derive(Debug)]
pub struct Relay {
    listener: Listener,
    state: Arc<State>,
}

/// The totals of both directions of all connections.
#[derive(Clone, Copy, Debug)]
pub struct Relayed {
    pub bytes: u64,
    pub chunks: u64,
    /// The sum of the times from reading a chunk until starting to write it.
    pub held: Duration,
}

#[derive(Debug, Default)]
struct State {
    delay_nanos: AtomicU64,
    bytes: AtomicU64,
    chunks: AtomicU64,
    held_nanos: AtomicU64,
}

impl Relay {
    /// Starts a relay without delay for the listener at `upstream`, which need not exist yet.
    #[must_use]
    pub fn start(upstream: String) -> Self {
        let state = Arc::new(State::default());
        let shared = Arc::clone(&state);
        // An error closes the client's connection, as an unreachable listener would.
        let listener = Listener::start(move |client| shared.connect(client, &upstream));
        Self { listener, state }
    }

    /// Returns the relay's `host:port`.
    #[must_use]
    pub fn address(&self) -> &str {
        self.listener.address()
    }

    /// Delays each direction by half of `round_trip` from now on, also on open connections.
    pub fn set_round_trip(&self, round_trip: Duration) {
        self.state.delay_nanos.store(round_trip.as_nanos() as u64 / 2, Relaxed);
    }

    /// Returns the totals since the previous call, and resets them.
    pub fn take_totals(&self) -> Relayed {
        let State { bytes, chunks, held_nanos, .. } = &*self.state;
        let [bytes, chunks, held] = [bytes, chunks, held_nanos].map(|total| total.swap(0, Relaxed));
        Relayed { bytes, chunks, held: Duration::from_nanos(held) }
    }
}

impl State {
    fn connect(&self, client: &TcpStream, upstream: &str) -> io::Result<()> {
        let server = TcpStream::connect(upstream)?;
        server.set_nodelay(true)?;
        client.set_nodelay(true)?;
        // The other threads of the connection inherit this setting.
        #[cfg(target_os = "linux")]
        wake_promptly();
        thread::scope(|scope| {
            scope.spawn(|| self.forward(&server, client));
            self.forward(client, &server);
        });
        Ok(())
    }

    /// Copies one direction until it ends, and then closes both.
    fn forward(&self, mut from: &TcpStream, mut to: &TcpStream) {
        let (sender, receiver) = sync_channel(CHUNKS_MAX);
        let spare_buffers = &Mutex::new(Vec::new());
        thread::scope(|scope| {
            scope.spawn(move || {
                loop {
                    let spare = spare_buffers.lock().unwrap().pop();
                    let mut buffer: Vec<u8> = spare.unwrap_or_else(|| vec![0; CHUNK_BYTES]);
                    let Ok(length @ 1..) = from.read(&mut buffer) else { return };
                    if sender.send((Instant::now(), buffer, length)).is_err() {
                        return;
                    }
                }
            });
            for (arrival, buffer, length) in receiver {
                self.hold(arrival, length);
                if to.write_all(&buffer[..length]).is_err() {
                    break;
                }
                spare_buffers.lock().unwrap().push(buffer);
            }
            let _ = (to.shutdown(Shutdown::Both), from.shutdown(Shutdown::Read));
        });
    }

    /// Sleeps until a chunk is due, and counts it.
    fn hold(&self, arrival: Instant, length: usize) {
        let delay = Duration::from_nanos(self.delay_nanos.load(Relaxed));
        thread::sleep(delay.saturating_sub(arrival.elapsed()));
        self.held_nanos.fetch_add(arrival.elapsed().as_nanos() as u64, Relaxed);
        self.chunks.fetch_add(1, Relaxed);
        self.bytes.fetch_add(length as u64, Relaxed);
    }
}

/// Raises the priority of this thread, because a real network does not wait for a CPU. This needs root. Otherwise a
/// busy machine lengthens the delay, which [`Relayed::held`] shows.
#[cfg(target_os = "linux")]
fn wake_promptly() {
    let _ = rustix::process::setpriority_process(None, -20);
    rustix::thread::set_current_timer_slack(std::num::NonZeroU64::new(1))
        .expect("a thread may set its timer slack");
}
