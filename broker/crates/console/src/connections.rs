//! The connections of an HTTP listener.
//!
//! There is a bounded number of them, and nobody who keeps his keeps others out: who comes when all places are
//! taken gets that of the oldest connection that is not being answered, of one that has asked nothing yet if there is
//! any. Where all are being answered he waits for the first that is done. A head of a request that does not come in time
//! ends its connection.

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

/// Longest time for the request line and the headers, also for the next ones on a connection that is kept.
const HEAD_TIME: Duration = Duration::from_secs(10);

/// Longest request line and headers together.
const HEAD_BYTES_MAX: usize = 16 * 1024;

/// Who has just come has this time to ask something before he gives way to others.
const NEW_FOR: Duration = Duration::from_millis(250);

/// Wait after an accept that failed, which may be for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The two ends of the connection that a request has come by. Addresses of IPv4 are written as such.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ends {
    pub(super) browser: SocketAddr,
    pub(super) here: SocketAddr,
    pub(super) is_encrypted: bool,
}

#[derive(Debug, Default)]
struct Connections {
    /// In the order in which they give way, by the numbers in which they came.
    connected: Mutex<BTreeMap<(State, u64), Ended>>,
    /// Somebody has gone, or has his answer.
    changed: Notify,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum State {
    /// It came then, and has asked nothing yet.
    New(Instant),
    Idle,
    /// It asks something with a body, which may never come.
    Sending,
    /// It is being answered, and gives way to nobody.
    Busy,
}

/// Dropped when the connection has to end.
type Ended = oneshot::Sender<Infallible>;

/// A connection's place, as long as it is there.
struct Place {
    connections: Arc<Connections>,
    state: Mutex<State>,
    number: u64,
}

/// Answers requests on `listener` for ever.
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
    // A peer that is slow, gone or no browser is no event of ours.
    let _ = http.serve_connection(TokioIo::new(stream), service).await;
}

impl Connections {
    /// Finds a place for who comes.
    async fn admit(self: &Arc<Self>, number: u64) -> (Place, oneshot::Receiver<Infallible>) {
        let (ended, ends) = oneshot::channel();
        while !self.has_room(Instant::now()) {
            // Who was new when it was looked for one that gives way is not for ever.
            let _either_way = timeout(NEW_FOR, self.changed.notified()).await;
        }
        let state = State::New(Instant::now());
        self.connected.lock().insert((state, number), ended);
        (Place { connections: self.clone(), state: Mutex::new(state), number }, ends)
    }

    /// Whether there is a place, perhaps because somebody has given way.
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
        // Without an entry it has been told to go.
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
        // A server that closes with unread bytes may reset the connection after its answer.
        let _ = stream.read_to_end(&mut answer).await;
        String::from_utf8(answer).unwrap()
    }

    /// As a penetration test had it: 64 silent connections, and no metrics for ten seconds.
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

    /// As a load test had it: 500 at once, and 372 of them without an answer.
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
