//! Idle client connections. Child processes hold them, each with its own source address, so that neither the limit of open
//! files nor the ephemeral ports restrict their number.

use std::net::Ipv4Addr;
use std::process::Command;

use protocol_codec::messages::api_versions;
use tests::client::Client;
use tests::process::{Process, TEST_TIMEOUT};

/// The first argument of a child process.
pub(crate) const HOLD: &str = "--hold";

const CONNECTIONS_PER_PROCESS: usize = 10_000;

/// The line that a child process prints after each of its connections has had a response.
const RESPONDED: &str = "All connections have responded";

/// The child processes. Dropping them closes the connections.
pub(crate) struct Connections {
    holders: Vec<Process>,
    calls: usize,
}

impl Connections {
    /// Opens `count` connections, evenly spread over `addresses`, and waits for a response on each.
    pub(crate) fn open(addresses: &[String], count: usize) -> Self {
        let start = |(number, first): (usize, usize)| {
            let mut command = Command::new(std::env::current_exe().expect("the program exists"));
            command.arg(HOLD).arg(format!("127.0.1.{}", number + 1));
            command.arg(CONNECTIONS_PER_PROCESS.min(count - first).to_string()).args(addresses);
            Process::start("the holder of connections", &mut command)
        };
        let holders = (0..count).step_by(CONNECTIONS_PER_PROCESS).enumerate().map(start).collect();
        let mut connections = Self { holders, calls: 0 };
        connections.wait_for_responses();
        connections
    }

    /// Sends one request on each connection, and waits for the responses.
    pub(crate) fn call_all(&mut self) {
        self.holders.iter_mut().for_each(|holder| holder.write_line(""));
        self.wait_for_responses();
    }

    fn wait_for_responses(&mut self) {
        for holder in &self.holders {
            let _ = holder.wait_for_nth_line(RESPONDED, self.calls, TEST_TIMEOUT);
        }
        self.calls += 1;
    }
}

/// Runs a child process, which repeats its requests for each line of its input. `args` are the source address, the
/// number of connections and the addresses of the brokers.
pub(crate) fn hold(args: &[String]) {
    let source: Ipv4Addr = args[0].parse().expect("an IPv4 address");
    let count: usize = args[1].parse().expect("a number");
    let call = |client: &mut Client| drop(client.call(0, &api_versions::Request::default()));
    let connect = |address: &String| {
        let mut client = Client::connect_from(source, address);
        call(&mut client);
        client
    };
    let mut clients: Vec<Client> = args[2..].iter().cycle().take(count).map(connect).collect();
    println!("{RESPONDED}");
    for _line in std::io::stdin().lines() {
        clients.iter_mut().for_each(call);
        println!("{RESPONDED}");
    }
}
