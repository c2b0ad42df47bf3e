//! A TCP proxy for the Kafka protocol that records the requests of one API, so that a test can deliver
//! them late or twice, or hold them. It can also lose responses.

use std::collections::HashSet;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex};
use std::thread;

use protocol_codec::ApiKey;

use crate::process::TEST_TIMEOUT;

/// Forwards connections to one broker until it is dropped.
#[derive(Debug)]
pub struct Proxy {
    address: String,
    state: Arc<State>,
}

/// A request that the proxy forwards when this value is dropped.
#[derive(Debug)]
pub struct HeldRequest {
    _release: Sender<()>,
}

/// A request that is still on its way to the broker, although the client has lost the connection.
#[derive(Debug)]
pub struct LateRequest(Sender<Sender<()>>);

impl LateRequest {
    /// Forwards the request on its original connection, and waits for the response.
    ///
    /// # Panics
    /// If there is no such request or no response.
    pub fn deliver(self) {
        let (sender, answered) = mpsc::channel();
        self.0.send(sender).expect("the proxy is running");
        assert_eq!(answered.recv_timeout(TEST_TIMEOUT), Err(RecvTimeoutError::Disconnected));
    }
}

/// Returns what a request has in common with its retries, or `None` if its response must arrive.
pub type Identify = fn(&[u8]) -> Option<Vec<u8>>;

/// What happens to the next recorded request. Each fault closes the client's connection.
#[derive(Debug)]
enum Fault {
    LoseRequest,
    LoseResponse,
    /// The request is forwarded when a sender arrives, which is dropped after the response.
    Delay(Receiver<Sender<()>>),
}

#[derive(Debug)]
struct State {
    upstream: Mutex<String>,
    api: ApiKey,
    recorded: Mutex<Vec<Vec<u8>>>,
    next_fault: Mutex<Option<Fault>>,
    holder: Mutex<Option<Sender<HeldRequest>>>,
    /// The identities of the requests whose response was lost. `None` if no responses are lost.
    lost: Mutex<Option<(Identify, HashSet<Vec<u8>>)>>,
    is_stopped: AtomicBool,
}

impl Proxy {
    /// Starts a proxy for the broker at `upstream` that records the requests of `api`.
    #[must_use]
    pub fn start(upstream: String, api: ApiKey) -> Self {
        let address = format!("127.0.0.1:{}", crate::ports::free_port());
        let listener = TcpListener::bind(&address).expect("the port is free");
        let (recorded, next_fault, holder, lost, is_stopped) = Default::default();
        let upstream = Mutex::new(upstream);
        let state =
            Arc::new(State { upstream, api, recorded, next_fault, holder, lost, is_stopped });
        let shared = Arc::clone(&state);
        thread::spawn(move || {
            let is_running = |_: &_| !shared.is_stopped.load(Ordering::SeqCst);
            for client in listener.incoming().take_while(is_running).flatten() {
                let state = Arc::clone(&shared);
                let upstream = state.upstream.lock().expect("no thread has panicked").clone();
                thread::spawn(move || {
                    // An error means that one side has closed the connection.
                    let _ = state.forward(&client, &upstream);
                    let _ = client.shutdown(Shutdown::Both);
                });
            }
        });
        Self { address, state }
    }

    /// Returns the proxy's `host:port`.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Forwards new connections to another broker, like a changed DNS record.
    pub fn switch_to(&self, upstream: String) {
        *self.state.upstream.lock().expect("no thread has panicked") = upstream;
    }

    /// Makes the proxy record the next request without forwarding it, and close its connection.
    pub fn withhold_next(&self) {
        self.inject(Fault::LoseRequest);
    }

    /// Makes the proxy forward the next request, and close its connection instead of forwarding the response.
    pub fn lose_next_response(&self) {
        self.inject(Fault::LoseResponse);
    }

    /// Makes the proxy keep the next request, and close only the client's side of its connection.
    #[must_use]
    pub fn delay_next(&self) -> LateRequest {
        let (sender, receiver) = mpsc::channel();
        self.inject(Fault::Delay(receiver));
        LateRequest(sender)
    }

    fn inject(&self, fault: Fault) {
        *self.state.next_fault.lock().expect("no thread has panicked") = Some(fault);
    }

    /// Makes the proxy close the connection instead of forwarding the first response to each distinct request of any API.
    pub fn lose_first_responses(&self) {
        // Only the correlation ID differs in a retry.
        self.lose_first_responses_by(|frame| Some([&frame[..4], &frame[8..]].concat()));
    }

    /// Like [`Self::lose_first_responses`], for the requests that `identify` selects and tells apart.
    pub fn lose_first_responses_by(&self, identify: Identify) {
        *self.state.lost.lock().expect("no thread has panicked") = Some((identify, HashSet::new()));
    }

    /// Holds each recorded request and passes it to the returned receiver, until that receiver is dropped.
    #[must_use]
    pub fn hold_requests(&self) -> Receiver<HeldRequest> {
        let (sender, receiver) = mpsc::channel();
        *self.state.holder.lock().expect("no thread has panicked") = Some(sender);
        receiver
    }

    /// Returns all recorded requests in order, without their length prefixes.
    #[must_use]
    pub fn recorded(&self) -> Vec<Vec<u8>> {
        self.state.recorded.lock().expect("no thread has panicked").clone()
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.state.is_stopped.store(true, Ordering::SeqCst);
        // Wakes the thread that accepts connections.
        let _ = TcpStream::connect(&self.address);
    }
}

impl State {
    fn forward(&self, client: &TcpStream, upstream: &str) -> io::Result<()> {
        let broker = TcpStream::connect(upstream)?;
        broker.set_nodelay(true)?;
        client.set_nodelay(true)?;
        let is_muted = AtomicBool::new(false);
        thread::scope(|scope| {
            let responses = scope.spawn(|| {
                let mut buffer = vec![0; 64 << 10];
                while let Ok(length @ 1..) = (&broker).read(&mut buffer)
                    && !is_muted.load(Ordering::SeqCst)
                    && (&*client).write_all(&buffer[..length]).is_ok()
                {}
                let _ = client.shutdown(Shutdown::Both);
            });
            let result = self.forward_requests(client, &broker, &is_muted);
            if let Ok(Some(_)) = result {
                let _ = responses.join();
            }
            let _ = broker.shutdown(Shutdown::Both);
            result.map(drop)
        })
    }

    /// Returns the sender of [`Fault::Delay`] if a late request awaits its response.
    fn forward_requests(
        &self,
        mut client: &TcpStream,
        mut broker: &TcpStream,
        is_muted: &AtomicBool,
    ) -> io::Result<Option<Sender<()>>> {
        loop {
            let mut length = [0; 4];
            client.read_exact(&mut length)?;
            let mut frame = vec![0; u32::from_be_bytes(length) as usize];
            client.read_exact(&mut frame)?;
            if frame.starts_with(&(self.api as i16).to_be_bytes()) {
                self.recorded.lock().expect("no thread has panicked").push(frame.clone());
                let fault = self.next_fault.lock().expect("no thread has panicked").take();
                match fault {
                    Some(Fault::LoseRequest) => return Ok(None),
                    Some(Fault::Delay(release)) => {
                        client.shutdown(Shutdown::Both)?;
                        let Ok(answered) = release.recv() else { return Ok(None) };
                        broker.write_all(&[&length[..], &frame].concat())?;
                        return Ok(Some(answered));
                    }
                    Some(Fault::LoseResponse) => is_muted.store(true, Ordering::SeqCst),
                    None => {}
                }
                self.wait_for_release();
            }
            is_muted.fetch_or(self.loses_response(&frame), Ordering::SeqCst);
            broker.write_all(&[&length[..], &frame].concat())?;
        }
    }

    fn loses_response(&self, frame: &[u8]) -> bool {
        let mut lost = self.lost.lock().expect("no thread has panicked");
        lost.as_mut()
            .is_some_and(|(identify, lost)| identify(frame).is_some_and(|it| lost.insert(it)))
    }

    /// Blocks while a test holds the current request.
    fn wait_for_release(&self) {
        let holder = self.holder.lock().expect("no thread has panicked").clone();
        let Some(holder) = holder else { return };
        let (release, released) = mpsc::channel();
        if holder.send(HeldRequest { _release: release }).is_ok() {
            // The call returns an error once the sender is dropped.
            let _ = released.recv();
        }
    }
}
