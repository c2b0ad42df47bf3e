//! Larger socket buffers for a limited number of busy connections.
//!
//! Kafka's default of 100 KiB holds neither five pipelined 64 KiB batches nor a follower's fetch response. TCP then
//! stops and restarts the sender several times per round trip, which costs both sides a wakeup each time. The kernel's
//! own tuning would avoid that, but would let every connection hold several megabytes outside the memory budget.

use std::io;
use std::os::fd::AsFd;
use std::sync::{Arc, OnceLock};

use broker_security::context::ConnectionInfo;
use socket2::SockRef;
use storage::platform;
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A connection is busy once it reads or queues this many bytes at once, which is half of a default buffer.
const BUSY_TRANSFER_BYTES: usize = 50 << 10;

/// The requested size of each enlarged buffer. Linux limits it to `net.core.rmem_max` and `net.core.wmem_max`.
const LARGE_BUFFER_BYTES: usize = 512 << 10;

/// The kernel memory for both enlarged buffers of a connection. Linux doubles the requested sizes.
const CONNECTION_BYTES: usize = 4 * LARGE_BUFFER_BYTES;

/// Limits the number of connections that have enlarged socket buffers.
#[derive(Debug)]
pub(crate) struct SocketBuffers {
    permits: Arc<Semaphore>,
}

/// The permit of a connection with enlarged buffers. It is released when the connection closes.
#[derive(Default)]
struct BufferPermit(OnceLock<OwnedSemaphorePermit>);

impl SocketBuffers {
    /// Creates a limit of `bytes` for all enlarged buffers together.
    pub(super) fn new(bytes: usize) -> Self {
        Self { permits: Arc::new(Semaphore::new(bytes / CONNECTION_BYTES)) }
    }

    /// Enlarges the buffers of an authenticated connection if a transfer of `bytes` shows that it is busy, and the
    /// limit has not been reached.
    pub(crate) fn grow_if_busy(&self, info: &ConnectionInfo, socket: &TcpStream, bytes: usize) {
        if bytes < BUSY_TRANSFER_BYTES {
            return;
        }
        let BufferPermit(held) = info.extensions.get::<BufferPermit>();
        if held.get().is_some() || info.is_unauthenticated() {
            return;
        }
        let Ok(permit) = self.permits.clone().try_acquire_owned() else { return };
        held.get_or_init(|| permit);
        if let Err(error) = enlarge(socket) {
            tracing::debug!(peer = %info.peer, %error, "Failed to enlarge the socket buffers");
        }
    }
}

fn enlarge(socket: &TcpStream) -> io::Result<()> {
    let options = SockRef::from(socket);
    options.set_send_buffer_size(LARGE_BUFFER_BYTES)?;
    options.set_recv_buffer_size(LARGE_BUFFER_BYTES)?;
    platform::set_receive_window_max(socket.as_fd(), options.recv_buffer_size()?)
}

#[cfg(test)]
mod tests {
    use broker_config::SecurityProtocol;
    use broker_security::context::{ListenerInfo, ListenerKind};
    use tokio::net::TcpListener;

    use super::*;

    /// Returns a connection with small socket buffers.
    async fn connect(
        listener: &TcpListener,
        protocol: SecurityProtocol,
    ) -> (ConnectionInfo, TcpStream) {
        let address = listener.local_addr().unwrap();
        let socket = TcpStream::connect(address).await.unwrap();
        SockRef::from(&socket).set_send_buffer_size(20_000).unwrap();
        SockRef::from(&socket).set_recv_buffer_size(20_000).unwrap();
        let at = ListenerInfo { name: "CLIENT".into(), kind: ListenerKind::Broker, protocol };
        (ConnectionInfo::new(0, &at, address), socket)
    }

    #[tokio::test]
    async fn only_busy_authenticated_connections_within_the_limit_get_large_buffers() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let buffers = SocketBuffers::new(CONNECTION_BYTES);
        let is_large_after = |(info, socket): &(ConnectionInfo, TcpStream), bytes: usize| {
            buffers.grow_if_busy(info, socket, bytes);
            let options = SockRef::from(socket);
            [options.send_buffer_size(), options.recv_buffer_size()]
                .map(|size| size.unwrap() > 100_000)
        };
        let unauthenticated = connect(&listener, SecurityProtocol::SaslPlaintext).await;
        let first = connect(&listener, SecurityProtocol::Plaintext).await;
        let second = connect(&listener, SecurityProtocol::Plaintext).await;
        assert_eq!(is_large_after(&unauthenticated, BUSY_TRANSFER_BYTES), [false; 2]);
        assert_eq!(is_large_after(&first, BUSY_TRANSFER_BYTES - 1), [false; 2]);
        assert_eq!(is_large_after(&first, BUSY_TRANSFER_BYTES), [true; 2]);
        assert_eq!(is_large_after(&second, BUSY_TRANSFER_BYTES), [false; 2]);
        drop(first);
        assert_eq!(is_large_after(&second, BUSY_TRANSFER_BYTES), [true; 2]);
    }
}
