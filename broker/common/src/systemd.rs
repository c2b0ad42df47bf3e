//! Reports the state of the node to systemd, with the datagram protocol of `sd_notify(3)`.
//!
//! systemd passes the address of its socket in `NOTIFY_SOCKET`. Without that variable, or before [`enable`], every
//! function does nothing.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::sync::OnceLock;
use std::time::Duration;

use socket2::{Domain, SockAddr, Socket, Type};
use tokio::task::JoinSet;

static NOTIFY_SOCKET: OnceLock<OsString> = OnceLock::new();

/// The interval between extensions of the startup timeout.
const EXTENSION_INTERVAL: Duration = Duration::from_secs(2);

/// The time that each extension grants. systemd stops a starting process that is frozen for longer.
const EXTENSION: Duration = Duration::from_secs(90);

/// The maximum wait for space in the socket's queue.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum length of a status. systemd drops messages above 4096 bytes, and a character has up to 4 bytes.
const STATUS_CHARS_MAX: usize = 1000;

/// The startup phase. Until it is dropped, a task extends systemd's startup timeout, because neither log recovery nor
/// the wait for the other voters has an upper bound.
#[derive(Debug)]
pub struct Starting {
    extender: JoinSet<()>,
}

impl Starting {
    /// Reports that the node is starting. Must be called inside the runtime.
    pub fn begin() -> Self {
        let mut extender = JoinSet::new();
        if is_supervised() {
            status("Starting");
            extender.spawn(async {
                let message = format!("EXTEND_TIMEOUT_USEC={}", EXTENSION.as_micros());
                loop {
                    // This runs on a worker thread. The next extension replaces one that was dropped.
                    notify_with(&message, IfFull::Drop);
                    tokio::time::sleep(EXTENSION_INTERVAL).await;
                }
            });
        }
        Self { extender }
    }

    /// Reports that the node serves requests, which completes `systemctl start`.
    pub async fn ready(mut self) {
        self.extender.shutdown().await;
        notify("READY=1\nSTATUS=Serving requests");
    }
}

/// Enables the notifications if `NOTIFY_SOCKET` is set.
pub fn enable() {
    if let Some(address) = std::env::var_os("NOTIFY_SOCKET").filter(|address| !address.is_empty()) {
        NOTIFY_SOCKET.get_or_init(|| address);
    }
}

/// Returns whether a service manager expects notifications from this process.
pub fn is_supervised() -> bool {
    NOTIFY_SOCKET.get().is_some()
}

/// Sets the text that `systemctl status` shows.
pub fn status(text: &str) {
    // A line break would start another assignment, and the text can contain errors from other nodes.
    let line = text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(STATUS_CHARS_MAX);
    notify(&format!("STATUS={}", line.collect::<String>()));
}

/// Reports that the node has begun to shut down.
pub fn stopping() {
    notify("STOPPING=1\nSTATUS=Shutting down");
}

/// The action to take if the socket's queue is full, which can happen during a boot.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IfFull {
    /// Blocks the thread for up to [`SEND_TIMEOUT`].
    Wait,
    Drop,
}

fn notify(message: &str) {
    notify_with(message, IfFull::Wait);
}

fn notify_with(message: &str, if_full: IfFull) {
    let Some(address) = NOTIFY_SOCKET.get() else { return };
    if let Err(error) = send(address, message, if_full)
        && (if_full == IfFull::Wait || error.kind() != io::ErrorKind::WouldBlock)
    {
        tracing::warn!(
            "Failed to notify systemd at NOTIFY_SOCKET={}: {error}. Unset the variable if this process is not a \
             Type=notify service",
            address.display()
        );
    }
}

fn send(address: &OsStr, message: &str, if_full: IfFull) -> io::Result<()> {
    let mut path = address.as_bytes().to_vec();
    // `@` stands for the zero byte that begins an address in Linux's abstract namespace.
    if let Some(first @ b'@') = path.first_mut() {
        *first = 0;
    }
    let socket = Socket::new(Domain::UNIX, Type::DGRAM, None)?;
    socket.set_write_timeout(Some(SEND_TIMEOUT))?;
    socket.set_nonblocking(if_full == IfFull::Drop)?;
    socket.send_to(message.as_bytes(), &SockAddr::unix(OsStr::from_bytes(&path))?).map(drop)
}
