//! The notifications that a node sends to systemd. The tests receive them on their own `NOTIFY_SOCKET`.

use std::os::unix::net::UnixDatagram;

use protocol_codec::messages::metadata;
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::configured;
use tests::ports::free_port;
use tests::process::TEST_TIMEOUT;
use tests::tool::kcat;

const EXTENSION: &str = "EXTEND_TIMEOUT_USEC=90000000";

/// Returns `node` with `NOTIFY_SOCKET` set to a path, and the socket at that path.
fn supervised(node: Node) -> (Node, UnixDatagram) {
    let path = node.scratch().join("notify");
    let socket = UnixDatagram::bind(&path).expect("the temporary directory is writable");
    (node.run_by(&["env", &format!("NOTIFY_SOCKET={}", path.display())]), socket)
}

/// Returns the assignments that arrive, up to the end of the first message that contains `text`.
fn receive_until(socket: &UnixDatagram, text: &str) -> Vec<String> {
    let deadline = std::time::Instant::now() + TEST_TIMEOUT;
    socket.set_read_timeout(Some(TEST_TIMEOUT)).expect("the timeout is not zero");
    let mut received = Vec::new();
    let mut buffer = [0; 4096];
    while let Ok(length) = socket.recv(&mut buffer)
        && std::time::Instant::now() < deadline
    {
        let message = String::from_utf8_lossy(&buffer[..length]);
        received.extend(message.lines().map(str::to_owned));
        if message.contains(text) {
            return received;
        }
    }
    panic!("no notification contains {text:?}: {received:?}");
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn reports_readiness_shutdown_and_recovery() {
    let (node, socket) = supervised(Node::new());
    let broker = node.launch();
    assert_eq!(receive_until(&socket, "READY=1")[0], "STATUS=Starting");
    let _ = kcat(&node.bootstrap(), "-P -t letters -X acks=all", "first\n");
    broker.kill();

    let broker = node.launch();
    let startup = receive_until(&socket, "READY=1");
    assert!(startup.iter().any(|line| line == "STATUS=Recovered log 1 of 1"), "{startup:?}");
    broker.stop();
    assert_eq!(receive_until(&socket, "STOPPING=1"), ["STOPPING=1", "STATUS=Shutting down"]);
}

#[test]
fn extends_the_timeout_and_is_not_ready_while_voters_are_missing() {
    let controllers = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let (first, socket) = supervised(configured(Node::new(), 1, &controllers));
    let _first = first.launch();
    let mut waiting = receive_until(&socket, "waiting for 2 of 3 voters");
    for _ in 0..2 {
        waiting.extend(receive_until(&socket, EXTENSION));
    }
    assert!(!waiting.iter().any(|line| line == "READY=1"), "{waiting:?}");

    let others = [2, 3].map(|id| configured(Node::new(), id, &controllers));
    let _others = others.each_ref().map(Node::launch);
    let _ = receive_until(&socket, "READY=1");
    let response = Client::connect(&first.bootstrap()).call(9, &metadata::Request::default());
    assert!(!response.brokers.is_empty(), "{response:?}");
}

#[cfg(target_os = "linux")]
#[test]
fn notifies_an_abstract_socket() {
    use std::os::linux::net::SocketAddrExt as _;

    let node = Node::new();
    let name = node.scratch().display().to_string();
    let address = std::os::unix::net::SocketAddr::from_abstract_name(&name).expect("a short name");
    let socket = UnixDatagram::bind_addr(&address).expect("the name is unique");
    let node = node.run_by(&["env", &format!("NOTIFY_SOCKET=@{name}")]);
    let broker = node.launch();
    let _ = receive_until(&socket, "READY=1");
    broker.stop();
}

#[test]
fn a_missing_socket_is_logged_and_does_not_prevent_startup() {
    let node = Node::new().run_by(&["env", "NOTIFY_SOCKET=/nonexistent/notify"]);
    let mut broker = node.start();
    let _ = broker.process().wait_for_line("NOTIFY_SOCKET=/nonexistent/notify");
    broker.stop();
}
