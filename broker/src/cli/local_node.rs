//! Finds the nodes that run on this machine or in this container. Each node's configuration is rebuilt from its own
//! command line and environment in `/proc`, not from this command's environment.
//!
//! That configuration decides which files the command reads and where it sends a password, and any process can call
//! itself `barnabas`. A process is therefore trusted only if it could read those files itself: it must have the same
//! user ID and the same view of the file system and the network.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use broker_config::{BrokerConfig, Endpoint, Listeners, SecurityProtocol, Sources};
use clap::Parser as _;
use node_common::sort::OrderBy as _;
use protocol_codec::BrokerId;

use super::access::{BootstrapTarget, ClientAccess};
use super::health::HealthProbe;
use super::{Cli, Command, Invocation, ServerArgs, as_text, invocation};

/// A running local node.
struct LocalNode {
    config: BrokerConfig,
    /// The node's working directory, against which relative paths are resolved.
    directory: PathBuf,
    file: Option<PathBuf>,
}

/// The arguments of `barnabas server`.
#[derive(clap::Parser)]
struct ServerLine {
    #[command(flatten)]
    args: ServerArgs,
}

/// A local node's `/proc` directory, working directory and configuration.
pub(super) struct NodeProcess {
    pub(super) process: PathBuf,
    pub(super) directory: PathBuf,
    pub(super) config: BrokerConfig,
    /// The config file, if the node has one.
    pub(super) file: Option<PathBuf>,
}

/// Returns the local nodes that can be inspected.
pub(super) fn processes(proc: &Path) -> Vec<NodeProcess> {
    let local = |node: LocalNode| {
        let process = node.directory.parent()?.to_owned();
        let directory = node.directory.read_link().ok()?;
        Some(NodeProcess { process, directory, config: node.config, file: node.file })
    };
    all(proc).unwrap_or_default().into_iter().flatten().filter_map(local).collect()
}

/// Returns the address and credentials for a health probe of the only local node.
///
/// # Errors
/// There is not exactly one local node, or its configuration cannot be used.
pub(super) fn address(proc: &Path, probe: HealthProbe) -> Result<(String, ClientAccess), String> {
    let mut nodes = nodes(proc)?;
    let node = nodes.pop().ok_or(NO_LOCAL_SERVER)?;
    if !nodes.is_empty() {
        return Err("more than one node is running on this machine".to_owned());
    }
    let controller = node.config.listeners.controller.first();
    let target = match probe {
        // The client listeners respond only once the topics exist, and no other node can delay that.
        HealthProbe::Alive if node.config.creates_initial_topics_alone() => {
            node.inter_broker_listener()
        }
        // While a controller waits for its quorum, only its controller listener responds.
        HealthProbe::Alive => controller.or(node.inter_broker_listener()),
        // A controller-only node has no other listener.
        HealthProbe::Ready => node.inter_broker_listener().or(controller),
    };
    let target = target.ok_or("the node has no listener")?;
    Ok((reachable(target), node.access(target)?))
}

impl LocalNode {
    /// Returns the inter-broker listener, for which the node has its own credentials.
    fn inter_broker_listener(&self) -> Option<&Endpoint> {
        let Listeners { bound, inter_broker, .. } = &self.config.listeners;
        bound.iter().find(|endpoint| endpoint.name == *inter_broker).or(bound.first())
    }

    fn access(&self, listener: &Endpoint) -> Result<ClientAccess, String> {
        ClientAccess::from_node(&self.config, &listener.name, &self.directory)
    }

    fn target(&self, listener: &Endpoint) -> Result<BootstrapTarget, String> {
        Ok(BootstrapTarget {
            address: reachable(listener),
            access: self.access(listener)?,
            tool_args: self.tool_args(),
        })
    }

    /// Returns the connection arguments for Kafka's tools, preferring a client listener over the inter-broker one.
    fn tool_args(&self) -> String {
        let Listeners { bound, inter_broker, .. } = &self.config.listeners;
        let client_listener = bound.iter().find(|endpoint| endpoint.name != *inter_broker);
        let Some(listener) = client_listener.or(self.inter_broker_listener()) else {
            return String::new();
        };
        match self.config.listeners.protocol(&listener.name) {
            SecurityProtocol::Plaintext => reachable(listener),
            _ => format!("{} --command-config admin.properties", reachable(listener)),
        }
    }
}

/// Returns the target for an address, with a local node's credentials if the address is one of its listeners.
pub(super) fn target_at(proc: &Path, address: &str) -> BootstrapTarget {
    let find = |node: &LocalNode| {
        let Listeners { bound, controller, .. } = &node.config.listeners;
        let listener = bound.iter().chain(controller).find(|endpoint| is_at(endpoint, address))?;
        Some(BootstrapTarget { address: address.to_owned(), ..node.target(listener).ok()? })
    };
    // Ignore other nodes that cannot be inspected.
    let local =
        all(proc).ok().and_then(|nodes| nodes.into_iter().flatten().find_map(|entry| find(&entry)));
    local.unwrap_or_else(|| BootstrapTarget {
        address: address.to_owned(),
        access: ClientAccess::default(),
        tool_args: address.to_owned(),
    })
}

/// Returns advice if one of these addresses belongs to a local node that is waiting for a quorum, and therefore not
/// serving clients yet.
pub(super) fn quorum_advice(proc: &Path, addresses: &[&str]) -> Option<String> {
    let nodes: Vec<LocalNode> = all(proc).ok()?.into_iter().flatten().collect();
    let is_target = |node: &&LocalNode| {
        let mut bound = node.config.listeners.bound.iter();
        bound.any(|endpoint| addresses.iter().any(|address| is_at(endpoint, address)))
    };
    let target = nodes.iter().find(is_target)?;
    let runs = |id: Option<BrokerId>| nodes.iter().any(|entry| Some(entry.config.node_id) == id);
    let missing = target.config.controller.quorum.iter().filter(|entry| !runs(entry.node_id));
    let missing: Vec<String> = missing.map(|entry| entry.address.to_string()).collect();
    (!missing.is_empty()).then(|| {
        let missing = missing.join(" or ");
        format!("the local node is waiting for a controller quorum; start the node at {missing}")
    })
}

/// Returns whether `address` is this local listener. Other names may resolve elsewhere and must not get a password.
fn is_at(endpoint: &Endpoint, address: &str) -> bool {
    const HERE: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
    const ALL: [&str; 3] = ["", "0.0.0.0", "::"];
    let Some((host, port)) = address.rsplit_once(':') else { return false };
    let host = host.trim_matches(['[', ']']);
    let own = &*endpoint.host;
    let is_own = host == own || HERE.contains(&host) && (HERE.contains(&own) || ALL.contains(&own));
    is_own && port.parse() == Ok(endpoint.port)
}

/// Returns the addresses of all local brokers.
///
/// # Errors
/// There is no local node, or the nodes belong to different clusters.
pub(super) fn cluster(proc: &Path) -> Result<Vec<BootstrapTarget>, String> {
    let nodes = nodes(proc)?;
    if nodes.is_empty() {
        return Err(NO_LOCAL_SERVER.to_owned());
    }
    let listeners = nodes.iter().filter_map(|node| Some((node, node.inter_broker_listener()?)));
    let mut listeners: Vec<_> =
        listeners.map(|(node, listener)| (reachable(listener), node, listener)).collect();
    listeners.order_by(|a, b| a.0.cmp(&b.0));
    if !are_one_cluster(&nodes) {
        let addresses: Vec<String> = listeners.into_iter().map(|(address, ..)| address).collect();
        let addresses = addresses.join(", ");
        return Err(format!("nodes of several clusters are running on this machine ({addresses})"));
    }
    // Each node is only sent its own credentials.
    let target = listeners.into_iter().map(|(_, node, listener)| node.target(listener));
    target.collect()
}

/// Returns whether all nodes list the same voters. A standalone controller matches if the others list only it.
fn are_one_cluster(nodes: &[LocalNode]) -> bool {
    let configs = nodes.iter().map(|node| &node.config);
    let (alone, listing): (Vec<_>, Vec<_>) =
        configs.partition(|node| node.controller.quorum.is_empty());
    let Some(quorum) = listing.first().map(|node| &node.controller.quorum) else {
        return nodes.len() == 1;
    };
    let is_listed = |node: &&BrokerConfig| {
        let is_at = |port: u16| node.listeners.controller.iter().any(|entry| entry.port == port);
        let is_it = |id: Option<BrokerId>| id.is_none_or(|id| id == node.node_id);
        matches!(&quorum[..], [only] if is_at(only.address.port) && is_it(only.node_id))
    };
    listing.iter().all(|node| node.controller.quorum == *quorum) && alone.iter().all(is_listed)
}

pub(super) const NO_LOCAL_SERVER: &str =
    "no barnabas server is running as this user in this mount and network namespace";

/// The setuid and setgid mode bits.
const SET_ID_BITS: u32 = 0o6000;

/// The links in `/proc/PID` that determine what a path or an address means to a process.
const SHARED_CONTEXT: [&str; 3] = ["ns/mnt", "ns/net", "root"];

/// Loads the configuration of every local node.
fn nodes(proc: &Path) -> Result<Vec<LocalNode>, String> {
    all(proc)?.into_iter().collect()
}

/// Like `nodes`, with a separate result for each node.
fn all(proc: &Path) -> Result<Vec<Result<LocalNode, String>>, String> {
    let processes = std::fs::read_dir(proc)
        .map_err(|error| format!("cannot list {}: {error}", proc.display()))?;
    let nodes = processes
        .flatten()
        .filter_map(|process| Some((node(&process.path())?, process.path().join("cwd"))));
    let load = |(sources, directory): (Result<Sources, String>, PathBuf)| {
        let sources = sources?;
        match BrokerConfig::load(&sources) {
            Ok(loaded) => Ok(LocalNode { config: loaded.config, directory, file: sources.file }),
            Err(error) => {
                Err(format!("the local node's configuration is no longer valid: {error}"))
            }
        }
    };
    Ok(nodes.map(load).collect())
}

/// Returns a process's config sources, or `None` if it is not a trusted node.
fn node(process: &Path) -> Option<Result<Sources, String>> {
    // The process may have exited in the meantime.
    let line = std::fs::read(process.join("cmdline")).ok()?;
    let words: Vec<&OsStr> = strings(&line).collect();
    if Path::new(words.first()?).file_name()? != "barnabas" {
        return None;
    }
    // Skip other subcommands without parsing them, which would take longer than most of them run.
    let cli = match words.split_first()?.1 {
        [] => Cli { command: None },
        [command, ..] if *command == "server" => {
            let served = ServerLine::try_parse_from(words.into_iter().skip(1)).ok()?;
            Cli { command: Some(Command::Server(served.args)) }
        }
        _ => return None,
    };
    let environment = match is_trusted(process) {
        Ok(false) => return None,
        Ok(true) => std::fs::read(process.join("environ")),
        Err(error) => Err(error),
    };
    let variables = strings(environment.as_deref().unwrap_or_default()).filter_map(variable);
    let Invocation::Serve(mut sources) = invocation(cli, variables.collect()) else { return None };
    if let Err(error) = environment {
        let process = process.display();
        return Some(Err(format!("cannot inspect the node {process}: {error}")));
    }
    sources.file = sources.file.map(|file| process.join("cwd").join(file));
    Some(Ok(sources))
}

/// Returns whether this user owns and started a process. Any user can choose the arguments and environment of a setuid
/// program.
fn is_trusted(process: &Path) -> io::Result<bool> {
    let owner = process.metadata()?.uid();
    if owner != rustix::process::geteuid().as_raw() {
        return Ok(false);
    }
    Ok(shares_context(process)? && process.join("exe").metadata()?.mode() & SET_ID_BITS == 0)
}

/// Returns whether paths and addresses mean the same to `process` as to this process. A process in a container often
/// has the same user ID, but must not be able to name files of the host.
fn shares_context(process: &Path) -> io::Result<bool> {
    let own = process.with_file_name("self");
    let inode = |path: PathBuf| path.metadata().map(|found| (found.dev(), found.ino()));
    for link in SHARED_CONTEXT {
        if inode(process.join(link))? != inode(own.join(link))? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Splits NUL-terminated strings.
fn strings(bytes: &[u8]) -> impl Iterator<Item = &OsStr> {
    bytes
        .split_inclusive(|byte| *byte == 0)
        .map(|string| OsStr::from_bytes(string.strip_suffix(&[0]).unwrap_or(string)))
}

fn variable(string: &OsStr) -> Option<(String, String)> {
    let bytes = string.as_bytes();
    let (name, value) = bytes.split_at_checked(bytes.iter().position(|byte| *byte == b'=')?)?;
    as_text((OsString::from_vec(name.to_vec()), OsString::from_vec(value.get(1..)?.to_vec())))
}

fn reachable(endpoint: &Endpoint) -> String {
    let port = endpoint.port;
    match endpoint.host.as_str() {
        "" | "0.0.0.0" | "::" => format!("localhost:{port}"),
        host if host.contains(':') => format!("[{host}]:{port}"),
        host => format!("{host}:{port}"),
    }
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use super::*;

    /// Adds a process to a fake `/proc`.
    fn process(proc: &Path, id: &str, line: &str, environment: &str) {
        let process = proc.join(id);
        std::fs::create_dir_all(process.join("cwd")).unwrap();
        std::fs::write(process.join("cmdline"), line.replace(' ', "\0") + "\0").unwrap();
        std::fs::write(process.join("environ"), environment.replace(' ', "\0") + "\0").unwrap();
        std::fs::write(process.join("exe"), "").unwrap();
        std::fs::create_dir_all(process.join("ns")).unwrap();
        for link in SHARED_CONTEXT.into_iter().filter(|link| !process.join(link).exists()) {
            let own = proc.join("self").join(link);
            std::fs::create_dir_all(&own).unwrap();
            symlink(own, process.join(link)).unwrap();
        }
    }

    fn address_of(line: &str, environment: &str, file: &str) -> Result<String, String> {
        let proc = tempfile::tempdir().unwrap();
        process(proc.path(), "1", "/sbin/docker-init -- barnabas server", "");
        process(proc.path(), "7", line, environment);
        process(proc.path(), "9", "barnabas health", "KAFKA_LISTENERS=PLAINTEXT://:1");
        std::fs::write(proc.path().join("7/cwd/f"), file).unwrap();
        address(proc.path(), HealthProbe::Alive).map(|(address, _)| address)
    }

    const IN_A_QUORUM: &str = "KAFKA_LISTENERS=PLAINTEXT://:4,CONTROLLER://:5 \
                               KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:5,2@b:5,3@c:5";

    const A_CONTROLLER: &str = "KAFKA_LISTENERS=CONTROLLER://:5 KAFKA_PROCESS_ROLES=controller \
                                KAFKA_NODE_ID=2 KAFKA_CONTROLLER_QUORUM_VOTERS=2@b:5";

    const A_BROKER: &str = "KAFKA_LISTENERS=PLAINTEXT://:6 KAFKA_PROCESS_ROLES=broker \
                            KAFKA_CONTROLLER_QUORUM_VOTERS=2@b:5";

    #[test]
    fn finds_address_from_node_config() {
        let variable = "A=b KAFKA_LISTENERS=PLAINTEXT://:2";
        let file = "listeners=PLAINTEXT://[::1]:3";
        for (line, environment, address) in [
            ("/usr/bin/barnabas", variable, "localhost:9092"),
            ("barnabas server", variable, "localhost:2"),
            ("barnabas server f", "", "[::1]:3"),
            ("barnabas server f", variable, "localhost:2"),
            ("barnabas server f --override listeners=PLAINTEXT://h:4", variable, "h:4"),
            ("barnabas server", IN_A_QUORUM, "localhost:5"),
            ("barnabas server", A_BROKER, "localhost:6"),
        ] {
            assert_eq!(address_of(line, environment, file).as_deref(), Ok(address), "{line}");
        }
    }

    #[test]
    fn readiness_probe_uses_client_listener() {
        let proc = tempfile::tempdir().unwrap();
        process(proc.path(), "1", "barnabas server", IN_A_QUORUM);
        assert_eq!(address(proc.path(), HealthProbe::Ready).unwrap().0, "localhost:4");
        process(proc.path(), "1", "barnabas server", A_CONTROLLER);
        assert_eq!(address(proc.path(), HealthProbe::Ready).unwrap().0, "localhost:5");
    }

    fn addresses(proc: &Path) -> Vec<String> {
        cluster(proc).unwrap().into_iter().map(|target| target.address).collect()
    }

    /// For example, `sudo` runs as root under the name `barnabas` while it waits for a password.
    #[test]
    fn setuid_process_is_ignored() {
        let proc = tempfile::tempdir().unwrap();
        process(proc.path(), "1", "barnabas server", "KAFKA_LISTENERS=PLAINTEXT://:2");
        let exe = proc.path().join("1/exe");
        std::fs::set_permissions(&exe, Permissions::from_mode(0o4755)).unwrap();
        assert_eq!(cluster(proc.path()).unwrap_err(), NO_LOCAL_SERVER);
        std::fs::set_permissions(&exe, Permissions::from_mode(0o755)).unwrap();
        assert_eq!(addresses(proc.path()), ["localhost:2"]);
    }

    #[test]
    fn a_process_with_another_namespace_or_root_is_ignored() {
        for link in ["ns/mnt", "ns/net", "root"] {
            let proc = tempfile::tempdir().unwrap();
            process(proc.path(), "1", "barnabas server", "KAFKA_LISTENERS=PLAINTEXT://:2");
            assert_eq!(addresses(proc.path()), ["localhost:2"]);
            let path = proc.path().join("1").join(link);
            std::fs::remove_file(&path).unwrap();
            std::fs::create_dir(&path).unwrap();
            assert_eq!(cluster(proc.path()).unwrap_err(), NO_LOCAL_SERVER, "{link}");
        }
    }

    #[test]
    fn lists_local_nodes_of_one_cluster() {
        let proc = tempfile::tempdir().unwrap();
        process(proc.path(), "1", "barnabas server", IN_A_QUORUM);
        let second = IN_A_QUORUM.replace(":4,", ":6,") + " KAFKA_NODE_ID=2";
        process(proc.path(), "2", "barnabas server", &second);
        assert_eq!(addresses(proc.path()), ["localhost:4", "localhost:6"]);
        process(proc.path(), "3", "barnabas", "");
        let message = cluster(proc.path()).unwrap_err();
        let found = "localhost:4, localhost:6, localhost:9092";
        assert_eq!(
            message,
            format!("nodes of several clusters are running on this machine ({found})")
        );
    }

    #[test]
    fn uses_node_credentials_for_its_own_listeners() {
        let proc = tempfile::tempdir().unwrap();
        let secured = "KAFKA_LISTENERS=CLIENTS://:4,NODES://:5 KAFKA_INTER_BROKER_LISTENER_NAME=NODES \
                       KAFKA_SASL_ENABLED_MECHANISMS=SCRAM-SHA-512 \
                       KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CLIENTS:SASL_PLAINTEXT,NODES:PLAINTEXT";
        process(proc.path(), "1", "barnabas server", secured);
        process(proc.path(), "2", "barnabas server", "KAFKA_LISTENERS=PLAINTEXT://:6");
        let target_for = |address: &str| target_at(proc.path(), address);
        for (address, is_known) in [
            ("localhost:4", true),
            ("127.0.0.1:4", true),
            ("localhost:5", false),
            ("other:4", false),
        ] {
            assert_eq!(target_for(address).access.lacks_credentials, is_known, "{address}");
        }
        assert_eq!(
            target_for("[::1]:5").tool_args,
            "localhost:4 --command-config admin.properties"
        );
        assert_eq!(target_for("localhost:6").tool_args, "localhost:6");
    }

    #[test]
    fn advice_names_the_missing_voters() {
        let proc = tempfile::tempdir().unwrap();
        process(
            proc.path(),
            "1",
            "barnabas server",
            &(IN_A_QUORUM.to_owned() + " KAFKA_NODE_ID=2"),
        );
        let message = quorum_advice(proc.path(), &["localhost:4"]).unwrap();
        assert!(message.ends_with("start the node at a:5 or c:5"), "{message}");
        assert_eq!(quorum_advice(proc.path(), &["localhost:9092"]), None);
        // A single node does not wait for a quorum.
        process(proc.path(), "1", "barnabas", "");
        assert_eq!(quorum_advice(proc.path(), &["localhost:9092"]), None);
    }

    #[test]
    fn one_controller_and_its_brokers_are_one_cluster() {
        let proc = tempfile::tempdir().unwrap();
        process(proc.path(), "1", "barnabas server", A_CONTROLLER);
        process(proc.path(), "2", "barnabas server", A_BROKER);
        assert_eq!(addresses(proc.path()), ["localhost:6"]);
        let other_cluster = A_CONTROLLER.replace(":5", ":7");
        process(proc.path(), "1", "barnabas server", &other_cluster);
        let message = cluster(proc.path()).unwrap_err();
        assert_eq!(message, "nodes of several clusters are running on this machine (localhost:6)");
    }

    #[test]
    fn reports_missing_invalid_and_ambiguous_nodes() {
        let nothing = address_of("cat barnabas", "", "").unwrap_err();
        assert_eq!(nothing, NO_LOCAL_SERVER);
        let rejected = address_of("barnabas server f", "", "listeners=x").unwrap_err();
        assert!(rejected.contains("listeners=x"), "{rejected}");
        let proc = tempfile::tempdir().unwrap();
        process(proc.path(), "1", "barnabas", "");
        process(proc.path(), "2", "barnabas server", "");
        let message = address(proc.path(), HealthProbe::Alive).unwrap_err();
        assert_eq!(message, "more than one node is running on this machine");
    }
}
