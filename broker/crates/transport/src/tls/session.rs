//! One step of a TLS session: `rustls` is shown what has come, and says what follows from it. It does no I/O
//! and keeps no buffers.

use std::io;

use bytes::{BufMut, BytesMut};
use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::CertificateDer;
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, EncryptError, UnbufferedStatus};
use tokio::io::ReadBuf;

/// Either end of a connection.
pub(super) enum Session {
    Client(UnbufferedClientConnection),
    Server(UnbufferedServerConnection),
}

/// Where decrypted bytes go: into the reader's buffer as long as it has room, and then to what is kept for
/// him.
pub(super) struct Opened<'a, 'b> {
    pub(super) into: &'a mut ReadBuf<'b>,
    pub(super) rest: &'a mut BytesMut,
}

/// What is to be sent as soon as the session can.
#[derive(Clone, Copy)]
pub(super) enum Outgoing<'a> {
    Nothing,
    Data(&'a [u8]),
    /// That nothing more comes.
    Goodbye,
}

/// What a step has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Did {
    /// Bytes of the peer were decrypted.
    Open,
    /// A message of the protocol itself waits to be sent.
    Queue,
    /// What is [`Outgoing`] was encrypted, into so many bytes.
    Seal(usize),
    /// Nothing: more has to come first.
    Nothing,
    /// The peer has said that nothing more comes.
    End,
}

/// How many of the bytes that it was shown are done with, and what it did.
pub(super) struct Step {
    pub(super) used: usize,
    pub(super) did: io::Result<Did>,
}

impl Session {
    /// Goes on by what has come and is not done with. `queued` gets messages of the protocol itself, and
    /// `sealed` what is outgoing.
    pub(super) fn step(
        &mut self,
        received: &mut [u8],
        opened: &mut Opened<'_, '_>,
        queued: &mut BytesMut,
        outgoing: Outgoing<'_>,
        sealed: &mut [u8],
    ) -> Step {
        match self {
            Self::Client(client) => {
                let status = client.process_tls_records(received);
                follow(status, opened, queued, outgoing, sealed)
            }
            Self::Server(server) => {
                let status = server.process_tls_records(received);
                follow(status, opened, queued, outgoing, sealed)
            }
        }
    }

    pub(super) fn is_handshaking(&self) -> bool {
        match self {
            Self::Client(client) => client.is_handshaking(),
            Self::Server(server) => server.is_handshaking(),
        }
    }

    /// The peer's certificate and those above it; empty if it showed none.
    pub(super) fn peer_certificates(&self) -> &[CertificateDer<'static>] {
        let certificates = match self {
            Self::Client(client) => client.peer_certificates(),
            Self::Server(server) => server.peer_certificates(),
        };
        certificates.unwrap_or_default()
    }
}

fn follow<Data>(
    status: UnbufferedStatus<'_, '_, Data>,
    opened: &mut Opened<'_, '_>,
    queued: &mut BytesMut,
    outgoing: Outgoing<'_>,
    sealed: &mut [u8],
) -> Step {
    let mut used = status.discard;
    let state = match status.state {
        Ok(state) => state,
        Err(error) => return Step { used, did: Err(invalid(error)) },
    };
    let did = match state {
        ConnectionState::ReadTraffic(mut traffic) => {
            let mut did = Ok(Did::Open);
            while let Some(record) = traffic.next_record() {
                match record {
                    Ok(record) => {
                        used += record.discard;
                        opened.put(record.payload);
                    }
                    Err(error) => did = Err(invalid(error)),
                }
            }
            did
        }
        ConnectionState::EncodeTlsData(mut message) => {
            encode(queued, |buffer| message.encode(buffer)).map(|()| Did::Queue)
        }
        ConnectionState::TransmitTlsData(transmit) => {
            // It waits in `queued`, before whatever is sent next.
            transmit.done();
            Ok(Did::Queue)
        }
        ConnectionState::WriteTraffic(mut traffic) => match outgoing {
            Outgoing::Nothing => Ok(Did::Nothing),
            Outgoing::Data(plain) => encrypted(traffic.encrypt(plain, sealed)),
            Outgoing::Goodbye => encrypted(traffic.queue_close_notify(sealed)),
        },
        ConnectionState::BlockedHandshake => Ok(Did::Nothing),
        ConnectionState::PeerClosed | ConnectionState::Closed => Ok(Did::End),
        // Early data is never accepted: it can be replayed.
        _ => Err(io::ErrorKind::InvalidData.into()),
    };
    Step { used, did }
}

fn encrypted(written: Result<usize, EncryptError>) -> io::Result<Did> {
    written.map(Did::Seal).map_err(io::Error::other)
}

/// Adds a message to what waits, which first has to say how long it is.
fn encode(
    queued: &mut BytesMut,
    mut message: impl FnMut(&mut [u8]) -> Result<usize, EncodeError>,
) -> io::Result<()> {
    let start = queued.len();
    let encoded = match message(&mut []) {
        Err(EncodeError::InsufficientSize(short)) => {
            queued.put_bytes(0, short.required_size);
            message(queued.get_mut(start..).unwrap_or_default())
        }
        encoded => encoded,
    };
    encoded.map(|_| ()).map_err(io::Error::other)
}

fn invalid(error: rustls::Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

impl Opened<'_, '_> {
    fn put(&mut self, bytes: &[u8]) {
        let fitting = if self.rest.is_empty() { self.into.remaining() } else { 0 };
        let (now, later) = bytes.split_at(bytes.len().min(fitting));
        self.into.put_slice(now);
        self.rest.extend_from_slice(later);
    }
}
