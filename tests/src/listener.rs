//! A TCP listener on a free port, with a thread for each connection.

use std::io;
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::thread;

use crate::ports::free_port;

/// Accepts connections until it is dropped. Open connections last until one side closes them.
#[derive(Debug)]
pub(crate) struct Listener {
    address: String,
    is_stopped: Arc<AtomicBool>,
}

impl Listener {
    /// Calls `serve` for each connection, and closes the connection when that returns, with or without an error.
    pub(crate) fn start(
        serve: impl Fn(&TcpStream) -> io::Result<()> + Send + Sync + 'static,
    ) -> Self {
        let address = format!("127.0.0.1:{}", free_port());
        let listener = TcpListener::bind(&address).expect("the port is free");
        let is_stopped = Arc::new(AtomicBool::new(false));
        let shared = Arc::clone(&is_stopped);
        let serve = Arc::new(serve);
        thread::spawn(move || {
            for client in listener.incoming().take_while(|_| !shared.load(SeqCst)).flatten() {
                let serve = Arc::clone(&serve);
                thread::spawn(move || serve(&client));
            }
        });
        Self { address, is_stopped }
    }

    /// Returns the listener's `host:port`.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.is_stopped.store(true, SeqCst);
        // Wakes the thread that accepts connections.
        let _ = TcpStream::connect(&self.address);
    }
}
