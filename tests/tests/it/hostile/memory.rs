//! Attacks on the request memory budget have no noticeable effect on other clients.

use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use tests::barnabas::{Barnabas, Node};
use tests::client::Client;

use super::{GROWTH_MAX_KIB, connect, frame, read_response, resident_kib};

/// The number of responses of each size that a well-behaved client must get during an attack.
const RESPONSES: usize = 50;

/// The log messages for a frame that is evicted because others need its memory, and for one that times out.
const EVICTED: &str = "stalled while other connections wait for memory";
const TIMED_OUT: &str = "was not completed in time";

/// Returns the first `len` bytes of a 100 MiB frame.
fn partial_frame(len: usize) -> Vec<u8> {
    let mut bytes = (100_u32 << 20).to_be_bytes().to_vec();
    bytes.resize(len, 0);
    bytes
}

/// Sends `bytes` on each of many connections, which stay open.
fn send_on_many(broker: &Barnabas, connections: usize, bytes: &[u8]) -> Vec<TcpStream> {
    let open = |_| {
        let mut stream = connect(broker);
        stream.write_all(bytes).expect("the socket buffer has space");
        stream
    };
    (0..connections).map(open).collect()
}

/// Asserts that small and large requests are served during an attack.
fn assert_serves_during(broker: &Barnabas, attack: &str) {
    let mut other = connect(broker);
    // Bytes after the end of a request are ignored.
    let requests = [frame(18, 0, &[]), frame(18, 0, &vec![0; 1 << 20])];
    for number in 0..RESPONSES {
        for request in &requests {
            other.write_all(request).expect("the broker reads");
            let response = read_response(&mut other);
            assert!(response.is_some(), "closed after {number} responses during {attack}");
        }
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn partial_frames_do_not_block_other_clients() {
    let node = Node::new().with("queued.max.request.bytes", "134217728");
    let mut broker = node.start();
    let before = resident_kib(&mut broker);
    let announced = partial_frame(90_000);
    for (attack, connections, bytes) in [
        ("frames of 100 MiB that stop after 90 KB", 61, &announced[..]),
        ("frames that stop after 3 bytes", 1_500, &[0, 0, 1]),
    ] {
        let held = send_on_many(&broker, connections, bytes);
        assert_serves_during(&broker, attack);
        drop(held);
    }
    let grown = resident_kib(&mut broker).saturating_sub(before);
    assert!(grown < 2 * GROWTH_MAX_KIB, "grew by {grown} KiB");
    broker.stop();
}

/// The budget fits about 200 of these frames.
#[test]
fn stalled_frames_are_evicted_for_active_ones() {
    let node = Node::new().with("queued.max.request.bytes", "134217728");
    let mut broker = node.start();
    let attack = "frames that take all the memory";
    let held = send_on_many(&broker, 400, &partial_frame(140_000));
    loop {
        assert_serves_during(&broker, attack);
        let output = broker.process().output();
        assert!(!output.contains(TIMED_OUT), "others had to wait until the attack was over");
        if output.contains(EVICTED) {
            break;
        }
    }
    drop(held);
    broker.stop();
}

/// Anonymous clients have one share per IP address, so the second client stands for another principal.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for 127.0.0.0/8")]
fn slow_uploads_do_not_block_large_requests_from_another_principal() {
    let node = Node::new().with("queued.max.request.bytes", "104857600");
    let mut broker = node.start();
    // The broker can only read this much by letting the frame exceed the budget.
    let mut slow = connect(&broker);
    slow.write_all(&partial_frame(80 << 20)).expect("the broker reads");
    let (stop, stopped) = mpsc::channel::<()>();
    let uploader = std::thread::spawn(move || {
        // This rate is above the broker's minimum, and the frame would last for minutes.
        while stopped.recv_timeout(Duration::from_millis(200)) == Err(RecvTimeoutError::Timeout)
            && slow.write_all(&[0; 16 << 10]).is_ok()
        {}
    });
    // The second frame takes the remaining memory and then queues for more.
    let mut queued = connect(&broker);
    queued.set_write_timeout(Some(Duration::from_secs(1))).expect("a positive time");
    let _ = queued.write_all(&partial_frame(80 << 20));

    let mut other = Client::connect_from(Ipv4Addr::new(127, 0, 0, 2), &broker.bootstrap());
    other.send_bare(&frame(18, 0, &vec![0; 1 << 20])[4..]);
    assert!(other.receive_bare().is_some(), "the broker closed the connection");
    let output = broker.process().output();
    assert!(!output.contains(TIMED_OUT), "the request waited until an upload timed out");
    drop((stop, queued));
    uploader.join().expect("the uploader does not panic");
    broker.stop();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for 127.0.0.0/8")]
fn slow_uploads_of_two_principals_give_way_to_a_third() {
    use rustix::net::{self, AddressFamily, SocketType};
    let node = Node::new()
        .with("queued.max.request.bytes", "67108864")
        .with("socket.request.max.bytes", "67108864");
    let broker = node.start();
    let address: SocketAddr = broker.bootstrap().parse().expect("an address");
    let uploaders = [2_u8, 3].map(|host| {
        let socket = net::socket(AddressFamily::INET, SocketType::STREAM, None).expect("a socket");
        net::bind(&socket, &SocketAddr::from(([127, 0, 0, host], 0))).expect("a local address");
        net::connect(&socket, &address).expect("the broker listens");
        let mut slow = TcpStream::from(socket);
        slow.write_all(&(64_u32 << 20).to_be_bytes()).expect("the broker reads");
        // This is more than the capacity of 32 MiB. An early eviction is harmless.
        let _ = slow.write_all(&vec![0; 40 << 20]);
        let (stop, stopped) = mpsc::channel::<()>();
        let thread = std::thread::spawn(move || {
            // This rate is above the broker's minimum, and the frame would last for five minutes.
            while stopped.recv_timeout(Duration::from_millis(200)) == Err(RecvTimeoutError::Timeout)
                && slow.write_all(&[0; 16 << 10]).is_ok()
            {}
        });
        (stop, thread)
    });
    let mut other = Client::connect(&broker.bootstrap());
    for bytes in [1 << 20, 30 << 20] {
        other.send_bare(&frame(18, 0, &vec![0; bytes])[4..]);
        assert!(other.receive_bare().is_some(), "no response to a request of {bytes} bytes");
    }
    for (stop, thread) in uploaders {
        drop(stop);
        thread.join().expect("the uploader does not panic");
    }
    broker.stop();
}
