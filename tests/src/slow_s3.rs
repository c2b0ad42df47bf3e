//! A minimal S3 server with a configurable latency and bandwidth, which counts requests and can hold them.
//!
//! It serves one bucket with path-style addressing, checks no credentials and keeps each object in a temporary file.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

use tempfile::{NamedTempFile, TempPath};

/// The bytes that are transferred between two checks of the bandwidth.
const STEP_BYTES: u64 = 256 << 10;

const OBJECT_HEADERS: &str = "ETag: \"0\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n";

/// The totals since the server was started.
#[derive(Clone, Copy, Debug, Default)]
pub struct Requests {
    pub puts: u64,
    /// Requests for objects. Listings do not count.
    pub gets: u64,
    pub get_bytes: u64,
}

#[derive(Debug, Default)]
struct State {
    objects: BTreeMap<String, (TempPath, u64)>,
    requests: Requests,
    is_suspended: bool,
    is_stopped: bool,
}

#[derive(Debug)]
struct Store {
    state: Mutex<State>,
    resumed: Condvar,
    first_byte: Duration,
    bytes_per_second: f64,
}

/// A running server. Dropping it deletes the objects.
#[derive(Debug)]
pub struct SlowS3 {
    store: Arc<Store>,
    endpoint: String,
}

#[derive(Default)]
struct Request {
    method: String,
    key: String,
    query: String,
    content_length: u64,
    range: Option<Range<u64>>,
}

impl SlowS3 {
    /// Starts a server that delays each response by `first_byte`, and limits each request to `bytes_per_second`.
    #[must_use]
    pub fn start(first_byte: Duration, bytes_per_second: f64) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let endpoint = format!("http://{}", listener.local_addr().expect("a bound socket"));
        let state = Mutex::default();
        let resumed = Condvar::new();
        let store = Arc::new(Store { state, resumed, first_byte, bytes_per_second });
        let shared = store.clone();
        spawn(move || {
            for socket in listener.incoming().flatten().take_while(|_| !shared.lock().is_stopped) {
                let store = shared.clone();
                // An error means that the client has disconnected.
                spawn(move || store.serve(&socket).ok());
            }
        });
        Self { store, endpoint }
    }

    /// Returns the broker configs that select this server.
    #[must_use]
    pub fn properties(&self) -> Vec<(&str, &str)> {
        vec![
            ("barnabas.tier.url", "s3://history"),
            ("barnabas.tier.endpoint", &self.endpoint),
            ("barnabas.tier.region", "us-east-1"),
            ("barnabas.tier.s3.access.key.id", "unchecked-id"),
            ("barnabas.tier.s3.secret.access.key", "unchecked-secret"),
        ]
    }

    /// Returns the counters.
    #[must_use]
    pub fn requests(&self) -> Requests {
        self.store.lock().requests
    }

    /// Holds all new requests, or releases them.
    pub fn set_suspended(&self, is_suspended: bool) {
        self.store.lock().is_suspended = is_suspended;
        self.store.resumed.notify_all();
    }
}

impl Drop for SlowS3 {
    fn drop(&mut self) {
        *self.store.lock() = State { is_stopped: true, ..State::default() };
        self.store.resumed.notify_all();
        // This connection makes the accepting thread notice the flag.
        drop(TcpStream::connect(self.endpoint.trim_start_matches("http://")));
    }
}

impl Store {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no thread has panicked")
    }

    fn serve(&self, socket: &TcpStream) -> io::Result<()> {
        socket.set_nodelay(true)?;
        let mut input = BufReader::new(socket);
        while let Some(request) = read_request(&mut input)? {
            drop(self.resumed.wait_while(self.lock(), |state| state.is_suspended));
            sleep(self.first_byte);
            let mut body = input.by_ref().take(request.content_length);
            match request.method.as_str() {
                "PUT" => self.put(request.key, &mut body, socket)?,
                "GET" if request.key.is_empty() => self.list(&request.query, socket)?,
                "GET" => self.get(&request, socket)?,
                "POST" => self.delete(&io::read_to_string(body)?, socket)?,
                _ => respond(socket, "501 Not Implemented", "")?,
            }
        }
        Ok(())
    }

    /// Sleeps until a transfer that began at `started` may have moved `bytes`.
    fn pace(&self, started: Instant, bytes: u64) {
        let due = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second);
        sleep(due.saturating_sub(started.elapsed()));
    }

    fn put(
        &self,
        key: String,
        body: &mut io::Take<impl Read>,
        socket: &TcpStream,
    ) -> io::Result<()> {
        let started = Instant::now();
        let size = body.limit();
        let mut file = NamedTempFile::new()?;
        let mut output = io::BufWriter::with_capacity(STEP_BYTES as usize, file.as_file_mut());
        if io::copy(body, &mut output)? < size {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        output.into_inner()?;
        self.pace(started, size);
        let mut state = self.lock();
        state.requests.puts += 1;
        if !state.is_stopped {
            state.objects.insert(key, (file.into_temp_path(), size));
        }
        drop(state);
        respond(socket, "200 OK", "")
    }

    fn get(&self, request: &Request, mut socket: &TcpStream) -> io::Result<()> {
        let mut state = self.lock();
        state.requests.gets += 1;
        let Some((path, size)) = state.objects.get(&request.key) else {
            drop(state);
            return respond(socket, "404 Not Found", "<Error><Code>NoSuchKey</Code></Error>");
        };
        let file = File::open(path)?;
        let size = *size;
        let Range { start, end } = request.range.clone().unwrap_or(0..size);
        let start = start.min(size);
        let end = end.min(size);
        state.requests.get_bytes += end - start;
        drop(state);
        let status = match request.range {
            Some(_) => {
                format!("206 Partial Content\r\nContent-Range: bytes {start}-{}/{size}", end - 1)
            }
            None => "200 OK".to_owned(),
        };
        socket.write_all(head(&status, end - start).as_bytes())?;
        let started = Instant::now();
        let mut buffer = vec![0; STEP_BYTES as usize];
        for position in (start..end).step_by(buffer.len()) {
            let step = &mut buffer[..STEP_BYTES.min(end - position) as usize];
            file.read_exact_at(step, position)?;
            self.pace(started, position - start + step.len() as u64);
            socket.write_all(step)?;
        }
        Ok(())
    }

    fn list(&self, query: &str, socket: &TcpStream) -> io::Result<()> {
        let prefix = query.split('&').find_map(|pair| pair.strip_prefix("prefix="));
        let prefix = prefix.unwrap_or_default().replace("%2F", "/");
        let mut xml = "<ListBucketResult>".to_owned();
        for (key, (_, size)) in self.lock().objects.iter().filter(|it| it.0.starts_with(&prefix)) {
            xml += &format!("<Contents><Key>{key}</Key><Size>{size}</Size>");
            xml += "<LastModified>2026-01-01T00:00:00.000Z</LastModified></Contents>";
        }
        respond(socket, "200 OK", &(xml + "</ListBucketResult>"))
    }

    fn delete(&self, request: &str, socket: &TcpStream) -> io::Result<()> {
        let mut xml = "<DeleteResult>".to_owned();
        for (key, _) in request.split("<Key>").filter_map(|rest| rest.split_once("</Key>")) {
            self.lock().objects.remove(key);
            xml += &format!("<Deleted><Key>{key}</Key></Deleted>");
        }
        respond(socket, "200 OK", &(xml + "</DeleteResult>"))
    }
}

/// Reads the request line and the headers. Returns `None` if the client has closed the connection.
fn read_request(input: &mut impl BufRead) -> io::Result<Option<Request>> {
    let mut lines = input.lines();
    let Some(first) = lines.next().transpose()? else { return Ok(None) };
    let mut words = first.split(' ');
    let method = words.next().unwrap_or_default();
    let target = words.next().unwrap_or_default();
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let key = path.splitn(3, '/').nth(2).unwrap_or_default();
    let mut request = Request {
        method: method.into(),
        key: key.into(),
        query: query.into(),
        ..Request::default()
    };
    for line in lines {
        let line = line?.to_ascii_lowercase();
        let number = |text: &str| text.parse::<u64>().expect("a number");
        if let Some(length) = line.strip_prefix("content-length: ") {
            request.content_length = number(length);
        } else if let Some(range) = line.strip_prefix("range: bytes=") {
            request.range =
                range.split_once('-').map(|(first, last)| number(first)..number(last) + 1);
        } else if line.is_empty() {
            return Ok(Some(request));
        }
    }
    Ok(None)
}

fn head(status: &str, length: u64) -> String {
    format!("HTTP/1.1 {status}\r\n{OBJECT_HEADERS}Content-Length: {length}\r\n\r\n")
}

fn respond(mut socket: &TcpStream, status: &str, body: &str) -> io::Result<()> {
    socket.write_all((head(status, body.len() as u64) + body).as_bytes())
}
