//! A thin wrapper around the unbuffered state machine of `rustls`. It does no I/O and owns no buffers.

use std::io;

use bytes::{BufMut, BytesMut};
use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::CertificateDer;
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, EncryptError, UnbufferedStatus};
use tokio::io::ReadBuf;

/// The client or server side of a TLS connection.
pub(super) enum Session {
    Client(UnbufferedClientConnection),
    Server(UnbufferedServerConnection),
}

/// The destination of plaintext: the reader's buffer until it is full, and then an overflow buffer.
pub(super) struct PlaintextSink<'a, 'b> {
    pub(super) into: &'a mut ReadBuf<'b>,
    pub(super) rest: &'a mut BytesMut,
}

/// The data to send once the session is writable.
#[derive(Clone, Copy)]
pub(super) enum Outgoing<'a> {
    Nothing,
    Data(&'a [u8]),
    /// A `close_notify` alert.
    CloseNotify,
}

/// The action that one step performed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TlsAction {
    /// Application data was decrypted.
    Decrypted,
    /// A protocol message was queued.
    Queued,
    /// The [`Outgoing`] data was encrypted into this many bytes.
    Encrypted(usize),
    /// More input is needed.
    Blocked,
    /// The peer sent `close_notify`.
    PeerClosed,
}

/// The result of one step: the number of input bytes consumed, and the action.
pub(super) struct TlsStep {
    pub(super) used: usize,
    pub(super) action: io::Result<TlsAction>,
}

impl Session {
    /// Advances the session with the unconsumed input. Protocol messages go to `queued`, and the encrypted `outgoing`
    /// data to `ciphertext`.
    pub(super) fn step(
        &mut self,
        received: &mut [u8],
        plaintext: &mut PlaintextSink<'_, '_>,
        queued: &mut BytesMut,
        outgoing: Outgoing<'_>,
        ciphertext: &mut [u8],
    ) -> TlsStep {
        match self {
            Self::Client(client) => {
                let status = client.process_tls_records(received);
                handle_status(status, plaintext, queued, outgoing, ciphertext)
            }
            Self::Server(server) => {
                let status = server.process_tls_records(received);
                handle_status(status, plaintext, queued, outgoing, ciphertext)
            }
        }
    }

    pub(super) fn is_handshaking(&self) -> bool {
        match self {
            Self::Client(client) => client.is_handshaking(),
            Self::Server(server) => server.is_handshaking(),
        }
    }

    /// Returns the peer's certificate chain, which is empty if it sent none.
    pub(super) fn peer_certificates(&self) -> &[CertificateDer<'static>] {
        let certificates = match self {
            Self::Client(client) => client.peer_certificates(),
            Self::Server(server) => server.peer_certificates(),
        };
        certificates.unwrap_or_default()
    }
}

fn handle_status<Data>(
    status: UnbufferedStatus<'_, '_, Data>,
    plaintext: &mut PlaintextSink<'_, '_>,
    queued: &mut BytesMut,
    outgoing: Outgoing<'_>,
    ciphertext: &mut [u8],
) -> TlsStep {
    let mut used = status.discard;
    let state = match status.state {
        Ok(state) => state,
        Err(error) => return TlsStep { used, action: Err(invalid(error)) },
    };
    let action = match state {
        ConnectionState::ReadTraffic(mut traffic) => {
            let mut action = Ok(TlsAction::Decrypted);
            while let Some(record) = traffic.next_record() {
                match record {
                    Ok(record) => {
                        used += record.discard;
                        plaintext.put(record.payload);
                    }
                    Err(error) => action = Err(invalid(error)),
                }
            }
            action
        }
        ConnectionState::EncodeTlsData(mut message) => {
            encode(queued, |buffer| message.encode(buffer)).map(|()| TlsAction::Queued)
        }
        ConnectionState::TransmitTlsData(transmit) => {
            // The message is already in `queued`, ahead of any later data.
            transmit.done();
            Ok(TlsAction::Queued)
        }
        ConnectionState::WriteTraffic(mut traffic) => match outgoing {
            Outgoing::Nothing => Ok(TlsAction::Blocked),
            Outgoing::Data(plain) => encrypted(traffic.encrypt(plain, ciphertext)),
            Outgoing::CloseNotify => encrypted(traffic.queue_close_notify(ciphertext)),
        },
        ConnectionState::BlockedHandshake => Ok(TlsAction::Blocked),
        ConnectionState::PeerClosed | ConnectionState::Closed => Ok(TlsAction::PeerClosed),
        // Early data is never accepted: it can be replayed.
        _ => Err(io::ErrorKind::InvalidData.into()),
    };
    TlsStep { used, action }
}

fn encrypted(written: Result<usize, EncryptError>) -> io::Result<TlsAction> {
    written.map(TlsAction::Encrypted).map_err(io::Error::other)
}

/// Appends a message to `queued`. A first call with an empty buffer determines its size.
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

impl PlaintextSink<'_, '_> {
    fn put(&mut self, bytes: &[u8]) {
        let fitting = if self.rest.is_empty() { self.into.remaining() } else { 0 };
        let (now, later) = bytes.split_at(bytes.len().min(fitting));
        self.into.put_slice(now);
        self.rest.extend_from_slice(later);
    }
}
