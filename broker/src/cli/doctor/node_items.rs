//! The items of the production checklist that need a node's own configuration and files.

use std::path::PathBuf;

use broker_admin::doctor::Check;
use broker_admin::doctor::checklist::{self, IN_SYNC_MIN, Item, Line, Outcome, REPLICAS_MIN};
use broker_config::listeners::{HTTP, HTTPS, METRICS};
use broker_config::tls::StoreSource;
use broker_config::{BrokerConfig, Endpoint, OauthConfig};
use broker_security::advice::requires_authentication;
use node_common::principal::Principal;

use super::{disks, settings};

/// A node that runs, or will run, on this machine.
#[derive(Debug)]
pub(super) struct NodeFacts {
    pub(super) config: BrokerConfig,
    /// The directory against which the node resolves relative paths.
    pub(super) directory: PathBuf,
}

/// The items of every node, in the order of `docs/operate/production.md`.
#[rustfmt::skip]
pub(super) const NODE_ITEMS: [Item<NodeFacts>; 7] = [
    Item::new("log-dirs", log_dirs, "no data directory is temporary, in memory or on a container's overlay"),
    Item::new("standalone", standalone, "STORAGE_FORMAT_ARGS does not contain --standalone"),
    Item::new("encryption", encryption, "every listener uses TLS or binds a loopback address"),
    Item::new("authentication", authentication, "every listener requires authentication"),
    Item::new("authorization", authorization, "every operation needs an ACL or an authenticated super user"),
    Item::new("certificates", certificates, "no configured certificate expires soon or lacks the advertised host"),
    Item::new("http", http, "the web console, the metrics and the schema registry use HTTPS or a loopback address, or are off"),
];

/// The items of the cluster cannot read the configs of a dedicated controller, which override those of the brokers.
const CONTROLLER_ITEMS: [Item<NodeFacts>; 1] = [Item::new(
    "controller-defaults",
    controller_defaults,
    "this controller neither lowers the replication of topics nor enables unclean leader elections",
)];

impl NodeFacts {
    pub(super) fn evaluate(&self) -> Vec<Line> {
        let mut lines = checklist::evaluate(&NODE_ITEMS, Ok(self));
        if !self.config.roles.is_broker() {
            lines.extend(checklist::evaluate(&CONTROLLER_ITEMS, Ok(self)));
        }
        lines
    }

    pub(super) fn log_dirs(&self) -> Vec<PathBuf> {
        self.config.storage.log_dirs.iter().map(|path| self.directory.join(path)).collect()
    }

    fn listeners(&self) -> impl Iterator<Item = &Endpoint> {
        self.config.listeners.bound.iter().chain(&self.config.listeners.controller)
    }
}

fn log_dirs(node: &NodeFacts) -> Vec<Outcome> {
    let mut dirs = Vec::from_iter(node.log_dirs().into_iter().map(|path| ("log.dirs", path)));
    let metadata = node.directory.join(&node.config.controller.metadata_log_dir);
    if dirs.iter().all(|(_, path)| *path != metadata) {
        dirs.push(("metadata.log.dir", metadata));
    }
    let outcome = |(key, path): (&str, PathBuf)| match disks::volatility(&path) {
        Ok(reason) => reason.map(|reason| {
            Outcome::problem(format!(
                "{} {reason}; move it to a persistent disk, and set {key}",
                path.display()
            ))
        }),
        Err(reason) => Some(Outcome::not_checked(reason)),
    };
    dirs.into_iter().filter_map(outcome).collect()
}

fn standalone(node: &NodeFacts) -> Vec<Outcome> {
    let is_set = node.config.format_args.iter().any(|word| word == "--standalone" || word == "-s");
    Vec::from_iter(is_set.then(|| {
        Outcome::problem(
            "STORAGE_FORMAT_ARGS contains --standalone, so this node can create a second cluster after it \
             loses its disk; remove the option once the cluster exists",
        )
    }))
}

fn encryption(node: &NodeFacts) -> Vec<Outcome> {
    let is_exposed = |listener: &&Endpoint| {
        !listener.is_loopback() && !node.config.listeners.protocol(&listener.name).has_tls()
    };
    let problem = |listener| {
        Outcome::problem(format!(
            "listener {listener} does not use TLS, so others on the network can read and change its traffic; \
             use SSL or SASL_SSL"
        ))
    };
    node.listeners().filter(is_exposed).map(problem).collect()
}

fn authentication(node: &NodeFacts) -> Vec<Outcome> {
    let config = &node.config;
    let mut problems = Vec::new();
    for listener in node.listeners() {
        let name = &listener.name;
        if !requires_authentication(config, name) {
            let effect = match config.listeners.controller.contains(listener) {
                true => ", which can change all metadata",
                false => "",
            };
            problems.push(format!(
                "listener {listener} accepts anonymous clients{effect}; use SASL_SSL, or SSL with \
                 ssl.client.auth=required"
            ));
        }
        let mechanisms = config.sasl.listener(name).into_iter().flat_map(|sasl| &sasl.mechanisms);
        for oauth in mechanisms.filter_map(|mechanism| mechanism.oauth.as_ref()) {
            problems.extend(oauth.warnings(name));
            // This is Strimzi's default, so it causes no warning at startup.
            if matches!(oauth, OauthConfig::Strimzi { rules, .. } if rules.audience.is_none()) {
                problems.push(format!(
                    "listener {name} accepts tokens with any aud claim; set oauth.check.audience=true, and set \
                     oauth.client.id to the expected audience"
                ));
            }
        }
    }
    problems.into_iter().map(Outcome::problem).collect()
}

fn authorization(node: &NodeFacts) -> Vec<Outcome> {
    let Some(authorizer) = &node.config.authorizer else {
        return vec![Outcome::problem(
            "no authorizer is configured, so every client may do everything; set authorizer.class.name and \
             super.users as in docs/operate/security.md",
        )];
    };
    let anonymous = authorizer.super_users.contains(&Principal::anonymous()).then_some(
        "super.users contains User:ANONYMOUS, so a client without credentials may do everything; \
         let the nodes authenticate, and remove it",
    );
    let everyone = authorizer.everyone_if_no_acl_found.then_some(
        "allow.everyone.if.no.acl.found is true, so every client may use each resource that has no ACL; \
         add the ACLs, and remove the config",
    );
    let weaker = node.config.allows_weaker_security().then_some(
        "barnabas.allow.weaker.security is true, so this broker would also start without its authorizer; \
         remove the config",
    );
    anonymous.into_iter().chain(everyone).chain(weaker).map(Outcome::problem).collect()
}

fn certificates(node: &NodeFacts) -> Vec<Outcome> {
    let names = node.listeners().map(|listener| listener.name.as_str()).chain([HTTPS, METRICS]);
    let configs = names.filter_map(|name| node.config.tls(name).ok());
    let mut stores = configs.flat_map(|tls| [tls.keystore, tls.truststore]).flatten();
    let is_here = node.directory.canonicalize().ok() == std::env::current_dir().ok();
    if !is_here
        && stores.any(|it| matches!(it.source, StoreSource::File(path) if path.is_relative()))
    {
        return vec![Outcome::not_checked(format!(
            "the node's certificates have relative paths; run this command in {}",
            node.directory.display()
        ))];
    }
    let findings = settings::security(&node.config);
    findings.iter().filter(|it| it.check == Check::Certificates).map(Outcome::from).collect()
}

/// This is only advice, because a reverse proxy can terminate TLS.
fn http(node: &NodeFacts) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    for (key, listeners) in [
        ("barnabas.http.listeners", node.config.http.listeners.as_slice()),
        (
            "barnabas.http.metrics.listeners",
            node.config.http.metrics_listeners.as_deref().unwrap_or_default(),
        ),
        ("barnabas.registry.listeners", &node.config.registry.listeners),
    ] {
        let exposed = listeners.iter().filter(|it| it.name == HTTP && !it.is_loopback());
        outcomes.extend(exposed.map(|Endpoint { port, .. }| {
            Outcome::advice(format!(
                "{key} serves port {port} to other machines without TLS, which exposes passwords; use https://, \
                 or let only a proxy that terminates TLS reach the port"
            ))
        }));
    }
    outcomes
}

fn controller_defaults(node: &NodeFacts) -> Vec<Outcome> {
    let value = |key| node.config.layers().get(key).map(|setting| setting.value.trim());
    let mut outcomes = Vec::new();
    for (key, min) in
        [("default.replication.factor", REPLICAS_MIN), ("min.insync.replicas", IN_SYNC_MIN)]
    {
        if value(key).and_then(|text| text.parse().ok()).is_some_and(|number: usize| number < min) {
            outcomes.push(Outcome::problem(format!(
                "{key} is less than {min} on this controller; set {key}={min} on all nodes"
            )));
        }
    }
    if value("unclean.leader.election.enable").is_some_and(|text| text.eq_ignore_ascii_case("true"))
    {
        outcomes.push(Outcome::problem(
            "this controller has unclean.leader.election.enable=true, so a failover can lose acknowledged \
             records; set it to false on all nodes",
        ));
    }
    outcomes
}
