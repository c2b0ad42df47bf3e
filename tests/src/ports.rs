//! Free ports on the loopback interface.

use std::net::TcpListener;
use std::sync::atomic::{AtomicU32, Ordering};

/// The range lies below the kernel's ephemeral ports, which are assigned unpredictably.
const FIRST: u32 = 10_000;
const COUNT: u32 = 20_000;

/// Returns a port that was free a moment ago. Ports are taken in sequence from outside the ephemeral range, so two
/// calls do not collide, and no outgoing connection takes the port of a restarting node.
#[must_use]
pub fn free_port() -> u16 {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    loop {
        // Concurrent processes start at different ports.
        let turn = std::process::id() * 100 + NEXT.fetch_add(1, Ordering::Relaxed);
        let port = u16::try_from(FIRST + turn % COUNT).expect("below 30000");
        if TcpListener::bind(("127.0.0.1", port)).is_ok() {
            return port;
        }
    }
}
