//! A broker that stores nothing, and acknowledges each Produce request a fixed time after its arrival.
//!
//! The delays of the requests in flight overlap, so a producer's throughput with this stub is the limit for any broker that
//! needs the same time for a write. A real node answers all other requests. It must advertise the stub's address.
//! Producers with `acks=0` are not supported, and consumers find no records.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use protocol_codec::ApiKey;
use protocol_codec::frame::encode_response;
use protocol_codec::header::RequestHeader;
use protocol_codec::messages::Message;
use protocol_codec::messages::produce::{
    self, PartitionProduceData, PartitionProduceResponse, TopicProduceData, TopicProduceResponse,
};
use protocol_codec::wire::Reader;

use crate::listener::Listener;

/// The stub stops reading from a connection while this many responses wait. The Java producer has five.
const RESPONSES_MAX: usize = 1024;

/// Accepts connections until it is dropped.
#[derive(Debug)]
pub struct StubBroker {
    listener: Listener,
    delay_nanos: Arc<AtomicU64>,
}

impl StubBroker {
    /// Starts a stub without delay in front of the listener at `upstream`, which need not exist yet.
    #[must_use]
    pub fn start(upstream: String) -> Self {
        let delay_nanos = Arc::new(AtomicU64::new(0));
        let shared = Arc::clone(&delay_nanos);
        let listener = Listener::start(move |client| serve(client, &upstream, &shared));
        Self { listener, delay_nanos }
    }

    /// Returns the stub's `host:port`.
    #[must_use]
    pub fn address(&self) -> &str {
        self.listener.address()
    }

    /// Sets the time from the last byte of a Produce request to its response, also on open connections.
    pub fn set_delay(&self, delay: Duration) {
        self.delay_nanos.store(delay.as_nanos() as u64, Relaxed);
    }

    /// Returns the latest value of [`StubBroker::set_delay`].
    #[must_use]
    pub fn delay(&self) -> Duration {
        Duration::from_nanos(self.delay_nanos.load(Relaxed))
    }
}

/// Serves one connection. One thread reads the requests, and another writes each response when it is due.
fn serve(mut client: &TcpStream, upstream: &str, delay_nanos: &AtomicU64) -> io::Result<()> {
    let node = TcpStream::connect(upstream)?;
    node.set_nodelay(true)?;
    client.set_nodelay(true)?;
    let (sender, responses) = sync_channel(RESPONSES_MAX);
    thread::scope(|scope| {
        scope.spawn(move || read_requests(client, &node, delay_nanos, &sender));
        let result = responses.into_iter().try_for_each(|(due, response)| {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            client.write_all(&response)
        });
        let _ = client.shutdown(Shutdown::Both);
        result
    })
}

/// Queues the response to each request with the time at which it is due, until the connection ends.
fn read_requests(
    client: &TcpStream,
    mut node: &TcpStream,
    delay_nanos: &AtomicU64,
    responses: &SyncSender<(Instant, Bytes)>,
) -> io::Result<()> {
    loop {
        let request = read_frame(client)?;
        let arrival = Instant::now();
        let mut reader = Reader::new(request.slice(4..));
        let header = RequestHeader::decode(&mut reader).expect("a valid request header");
        let response = if header.api_key == ApiKey::Produce {
            let delay = Duration::from_nanos(delay_nanos.load(Relaxed));
            (arrival + delay, acknowledge(&header, &mut reader))
        } else {
            node.write_all(&request)?;
            (arrival, read_frame(node)?)
        };
        responses.send(response).map_err(io::Error::other)?;
    }
}

/// Reads a frame, including its length.
fn read_frame(mut stream: &TcpStream) -> io::Result<Bytes> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = vec![0; length.len() + u32::from_be_bytes(length) as usize];
    frame[..length.len()].copy_from_slice(&length);
    stream.read_exact(&mut frame[length.len()..])?;
    Ok(frame.into())
}

/// Returns the frame that acknowledges all batches of a Produce request, each at offset 0.
fn acknowledge(header: &RequestHeader, body: &mut Reader) -> Bytes {
    let version = header.api_version;
    let request = produce::Request::decode(body, version).expect("a valid Produce request");
    let partition = |data: &PartitionProduceData| PartitionProduceResponse {
        index: data.index,
        ..Default::default()
    };
    let topic = |data: TopicProduceData| TopicProduceResponse {
        partition_responses: data.partition_data.iter().map(partition).collect(),
        name: data.name,
        topic_id: data.topic_id,
    };
    let responses = request.topic_data.into_iter().map(topic).collect();
    let response = produce::Response { responses, ..Default::default() };
    encode_response::<produce::Request>(BytesMut::new(), version, header.correlation_id, &response)
        .expect("the response is valid in this version")
        .buf
        .into()
}
