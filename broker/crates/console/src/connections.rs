//! Accepts HTTP connections and limits their number.
//!
//! At the limit, a new connection evicts the oldest one that is not being served, preferring those that have not sent a
//! request yet. If all are being served, it waits for the first to finish. A connection is closed if its request
//! headers do not arrive in time.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use broker_security::tls::ServerTls;
use hyper::Request;
use hyper::body::{Body as _, Incoming};
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, timeout};

use super::encrypted::{self, Door, Opened};

pub(super) const CONNECTIONS_MAX: usize = 128;

/// The timeout for the request line and headers. It also applies to later requests on a keep-alive connection.
const HEAD_TIME: Duration = Duration::from_secs(10);

/// The size limit for the request line and headers together.
const HEAD_BYTES_MAX: usize = 16 * 1024;

/// A new connection cannot be evicted for this long, so that it has time to send a request.
const NEW_FOR: Duration = Duration::from_millis(250);

/// The backoff after a failed accept, which can mean that file descriptors are exhausted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The addresses of a request's connection. IPv4-mapped addresses are converted to IPv4.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ends {
    pub(super) browser: SocketAddr,
    pub(super) here: SocketAddr,
    pub(super) is_encrypted: bool,
}

#[derive(Debug, Default)]
struct Connections {
    /// Ordered by eviction priority, then by arrival.
    connected: Mutex<BTreeMap<(State, u64), Ended>>,
    /// Notified when a connection closes or changes its state.
    changed: Notify,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum State {
    /// Accepted at this time, with no request yet.
    New(Instant),
    Idle,
    /// The request has a body, which may never arrive.
    Sending,
    /// A request is being served, so the connection cannot be evicted.
    Busy,
}

/// Dropping this closes the connection.
type Ended = oneshot::Sender<Infallible>;

/// A connection's entry in `Connections`, released on drop.
struct Place {
    connections: Arc<Connections>,
    state: Mutex<State>,
    number: u64,
}

/// Serves requests on `listener` forever.
pub(super) async fn serve(listener: TcpListener, tls: Option<Arc<ServerTls>>, router: Router) {
    let connections = Arc::new(Connections::default());
    let door = tls.map(|tls| Arc::new(Door::new(tls)));
    for number in 0.. {
        match listener.accept().await {
            Ok((stream, _)) => {
                let (place, ended) = connections.admit(number).await;
                let (door, router) = (door.clone(), router.clone());
                tokio::spawn(async move {
                    tokio::select! {
                        () = admit(stream, door, router, place) => {}
                        _ = ended => {}
                    }
                });
            }
            Err(error) => {
                tracing::debug!(%error, "Failed to accept an HTTP connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn admit(stream: TcpStream, door: Option<Arc<Door>>, router: Router, place: Place) {
    let (Ok(browser), Ok(here)) = (stream.peer_addr(), stream.local_addr()) else { return };
    let plain = |one: SocketAddr| SocketAddr::new(one.ip().to_canonical(), one.port());
    let ends = Ends { browser: plain(browser), here: plain(here), is_encrypted: door.is_some() };
    let Some(door) = door else { return answer(stream, ends, router, place).await };
    match door.open(stream).await {
        Ok(Opened::Encrypted(stream)) => answer(stream, ends, router, place).await,
        Ok(Opened::Plain(stream)) => answer(stream, ends, encrypted::sent_on(), place).await,
        Err(error) => {
            tracing::debug!(browser = %ends.browser.ip(), "HTTPS handshake failed: {error}")
        }
    }
}

async fn answer<S>(stream: S, ends: Ends, router: Router, place: Place)
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let service = TowerToHyperService::new(router);
    let service = service_fn(|mut request: Request<Incoming>| {
        let is_whole = request.body().is_end_stream();
        place.is_now(if is_whole { State::Busy } else { State::Sending });
        request.extensions_mut().insert(ends);
        let answer = service.call(request);
        async {
            let answer = answer.await;
            place.is_now(State::Idle);
            answer
        }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEAD_TIME).max_buf_size(HEAD_BYTES_MAX);
    // Otherwise hyper copies a body for TLS and drops it, which releases its charge in `RecordMemory` too early.
    http.writev(true);
    // Slow, disconnected and non-HTTP peers are not worth logging.
    let _ = http.serve_connection(TokioIo::new(stream), service).await;
}

impl Connections {
    /// Waits for a free slot for a new connection.
    async fn admit(self: &Arc<Self>, number: u64) -> (Place, oneshot::Receiver<Infallible>) {
        let (ended, ends) = oneshot::channel();
        while !self.has_room(Instant::now()) {
            // Poll as well, because no notification is sent when a grace period expires.
            let _either_way = timeout(NEW_FOR, self.changed.notified()).await;
        }
        let state = State::New(Instant::now());
        self.connected.lock().insert((state, number), ended);
        (Place { connections: self.clone(), state: Mutex::new(state), number }, ends)
    }

    /// Returns whether a slot is free, evicting a connection if necessary.
    fn has_room(&self, now: Instant) -> bool {
        let mut connected = self.connected.lock();
        if connected.len() < CONNECTIONS_MAX {
            return true;
        }
        let gives_way = |state: &State| match state {
            State::New(since) => now.duration_since(*since) >= NEW_FOR,
            State::Idle | State::Sending => true,
            State::Busy => false,
        };
        let first = connected.keys().find(|(state, _)| gives_way(state)).copied();
        first.and_then(|first| connected.remove(&first)).is_some()
    }
}

impl Place {
    fn is_now(&self, state: State) {
        let before = std::mem::replace(&mut *self.state.lock(), state);
        let mut connected = self.connections.connected.lock();
        // There is no entry if the connection was evicted.
        if let Some(ended) = connected.remove(&(before, self.number)) {
            connected.insert((state, self.number), ended);
            self.connections.changed.notify_one();
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.connections.connected.lock().remove(&(*self.state.lock(), self.number));
        self.connections.changed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use axum::routing::get;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::sync::Semaphore;
    use tokio::task::JoinSet;

    use super::*;

    async fn listen() -> SocketAddr {
        listen_with(Router::new().route("/", get(async || "here"))).await
    }

    async fn listen_with(router: Router) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(serve(listener, None, router));
        address
    }

    async fn ask(address: SocketAddr, request: &[u8]) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(request).await.unwrap();
        let mut answer = Vec::new();
        // A server that closes with unread bytes may reset the connection after its response.
        let _ = stream.read_to_end(&mut answer).await;
        String::from_utf8(answer).unwrap()
    }

    /// Regression test: in a penetration test, 64 idle connections blocked metrics for ten seconds.
    #[tokio::test]
    async fn silent_connections_keep_nobody_out() {
        let address = listen().await;
        let mut silent = Vec::new();
        for _ in 0..2 * CONNECTIONS_MAX {
            silent.push(TcpStream::connect(address).await.unwrap());
        }
        let answer = ask(address, b"GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").await;
        assert!(answer.ends_with("\r\n\r\nhere"), "{answer}");
        let mut first = silent.remove(0);
        assert_eq!(
            first.read(&mut [0]).await.unwrap_or(0),
            0,
            "the oldest connection must be evicted"
        );
    }

    /// Regression test: in a load test, 372 of 500 concurrent requests got no response.
    #[tokio::test]
    async fn who_is_being_answered_does_not_give_way() {
        let (release, begun) = (Arc::new(Semaphore::new(0)), Arc::new(AtomicUsize::new(0)));
        let (seen, wait) = (begun.clone(), release.clone());
        let work = move || {
            seen.fetch_add(1, Ordering::Relaxed);
            let wait = wait.clone();
            async move {
                let _until_all_are_there = wait.acquire().await;
                "here"
            }
        };
        let address = listen_with(Router::new().route("/", get(work))).await;
        let mut asked = JoinSet::new();
        for _ in 0..2 * CONNECTIONS_MAX {
            asked.spawn(ask(address, b"GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"));
        }
        while begun.load(Ordering::Relaxed) < CONNECTIONS_MAX {
            tokio::task::yield_now().await;
        }
        release.close();
        for answer in asked.join_all().await {
            assert!(answer.ends_with("\r\n\r\nhere"), "{answer:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_does_not_come_ends_its_connection() {
        assert!(!ask(listen().await, b"GET / HTTP/1.1\r\nHost:").await.contains("200"));
    }

    #[tokio::test]
    async fn what_is_no_request_is_refused() {
        let address = listen().await;
        let long = format!("GET / HTTP/1.1\r\nHost: {}\r\n\r\n", "x".repeat(HEAD_BYTES_MAX));
        for (request, status) in [
            (&b"POST / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"[..], "405"),
            (b"GET /other HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n", "404"),
            (b"\x00\x00\x00\x01\r\n\r\n", "400"),
            (long.as_bytes(), "431"),
        ] {
            let answer = ask(address, request).await;
            assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{answer}");
        }
    }
}
