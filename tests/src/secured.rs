//! Secured Barnabas and Apache Kafka nodes, and the credentials of their clients.
//!
//! Each node has one listener for clients and brokers and one for controllers, both with the test's security protocol.
//! Nodes authenticate as `node` and operators as `admin`. With an authorizer, both are super users. The other [`USERS`]
//! can authenticate (with `PLAIN`, or a certificate if there is no SASL) but have no permissions.

mod access;
mod certificates;

use tempfile::TempDir;

use crate::barnabas::Node;
use crate::cluster::Cluster;
use crate::kafka::Kafka;
use crate::ports::free_port;

pub use access::{Access, Login};
pub use certificates::{Certificate, STORE_PASSWORD, TestCa};

/// The users of SASL `PLAIN`. [`password`] returns their passwords.
pub const USERS: [&str; 5] = ["node", "admin", "alice", "bob", "carol"];

/// The SASL mechanisms that the client listener enables.
pub const MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];

/// The `authorizer.class.name` that enables ACLs.
pub const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// The security configuration of a test's nodes.
#[derive(Debug)]
pub struct Secured {
    directory: TempDir,
    authority: TestCa,
    protocol: &'static str,
    properties: Vec<(String, String)>,
}

/// Returns the password of a user.
#[must_use]
pub fn password(user: &str) -> String {
    format!("{user}-secret")
}

impl Secured {
    /// Creates a configuration for `SSL`, `SASL_PLAINTEXT` or `SASL_SSL` listeners. `SSL` requires client certificates.
    ///
    /// # Panics
    /// If the temporary directory is not writable.
    #[must_use]
    pub fn new(protocol: &'static str) -> Self {
        let directory = tempfile::tempdir().expect("the temporary directory is writable");
        let authority = TestCa::new(directory.path());
        let mut secured = Self { directory, authority, protocol, properties: Vec::new() };
        secured = secured
            .with(
                "listener.security.protocol.map",
                &format!("{protocol}:{protocol},CONTROLLER:{protocol}"),
            )
            .with("controller.listener.names", "CONTROLLER")
            .with("inter.broker.listener.name", protocol);
        if secured.has_tls() {
            let keystore = secured.authority.issue("node").pem().display().to_string();
            let truststore = secured.authority.pem().display().to_string();
            secured = secured
                .with("ssl.keystore.type", "PEM")
                .with("ssl.keystore.location", &keystore)
                .with("ssl.truststore.type", "PEM")
                .with("ssl.truststore.location", &truststore);
        }
        if secured.has_sasl() {
            secured.with_users()
        } else {
            secured.with("ssl.client.auth", "required")
        }
    }

    /// Brokers and controllers authenticate with PLAIN. SCRAM is enabled for users that a test creates.
    fn with_users(self) -> Self {
        let users: Vec<String> =
            USERS.iter().map(|user| format!(" user_{user}=\"{}\"", password(user))).collect();
        let plain = login("node").jaas(&users.concat());
        let listener = format!("listener.name.{}", self.protocol.to_lowercase());
        let scram = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
        self.with("sasl.mechanism.inter.broker.protocol", "PLAIN")
            .with("sasl.mechanism.controller.protocol", "PLAIN")
            .with(&format!("{listener}.sasl.enabled.mechanisms"), &MECHANISMS.join(","))
            .with(&format!("{listener}.plain.sasl.jaas.config"), &plain)
            .with(&format!("{listener}.scram-sha-256.sasl.jaas.config"), scram)
            .with(&format!("{listener}.scram-sha-512.sasl.jaas.config"), scram)
            .with("listener.name.controller.sasl.enabled.mechanisms", "PLAIN")
            .with("listener.name.controller.plain.sasl.jaas.config", &plain)
    }

    /// Enables the authorizer, so that only super users may act without an ACL.
    #[must_use]
    pub fn with_authorizer(self) -> Self {
        let super_users = "User:node;User:admin;User:CN=node;User:CN=admin";
        self.with("authorizer.class.name", AUTHORIZER).with("super.users", super_users)
    }

    /// Sets one more key of `server.properties`.
    #[must_use]
    pub fn with(mut self, key: &str, value: &str) -> Self {
        self.properties.push((key.to_owned(), value.to_owned()));
        self
    }

    /// Makes the nodes use a keystore and truststore of this type, `JKS` or `PKCS12`, instead of PEM files.
    #[must_use]
    pub fn with_stores(self, store_type: &str) -> Self {
        let node = self.authority.certificate("node");
        let keystore = if store_type == "JKS" { node.jks() } else { node.pkcs12() };
        let truststore = self.authority.truststore(store_type);
        self.with("ssl.keystore.type", store_type)
            .with("ssl.keystore.location", &keystore.display().to_string())
            .with("ssl.keystore.password", STORE_PASSWORD)
            .with("ssl.key.password", STORE_PASSWORD)
            .with("ssl.truststore.type", store_type)
            .with("ssl.truststore.location", &truststore.display().to_string())
            .with("ssl.truststore.password", STORE_PASSWORD)
    }

    fn has_tls(&self) -> bool {
        self.protocol.ends_with("SSL")
    }

    fn has_sasl(&self) -> bool {
        self.protocol.starts_with("SASL")
    }

    /// Returns the CA that signed the nodes' certificates.
    #[must_use]
    pub fn authority(&self) -> &TestCa {
        &self.authority
    }

    /// Returns a user's credentials: a password, or a certificate if there is no SASL.
    #[must_use]
    pub fn access(&self, user: &str) -> Access {
        Access {
            protocol: self.protocol.to_owned(),
            authority: self.has_tls().then(|| self.authority.pem()),
            certificate: (!self.has_sasl()).then(|| self.authority.certificate(user).pem()),
            login: self.has_sasl().then(|| login(user)),
            directory: self.directory.path().to_owned(),
        }
    }

    /// Returns the credentials of the `admin` super user.
    #[must_use]
    pub fn admin(&self) -> Access {
        self.access("admin")
    }

    /// Returns the nodes' properties, in which `{address}` stands for a node's client address and `{quorum}` for its
    /// controller address.
    #[must_use]
    pub fn properties(&self) -> Vec<(&str, &str)> {
        let listeners = match self.protocol {
            "SSL" => "SSL://{address},CONTROLLER://{quorum}",
            "SASL_PLAINTEXT" => "SASL_PLAINTEXT://{address},CONTROLLER://{quorum}",
            "SASL_SSL" => "SASL_SSL://{address},CONTROLLER://{quorum}",
            other => panic!("{other} is not a secure protocol"),
        };
        let given = self.properties.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        std::iter::once(("listeners", listeners)).chain(given).collect()
    }

    /// Returns a stopped Barnabas node.
    #[must_use]
    pub fn node(&self) -> Node {
        let node = Node::new().with("process.roles", "broker,controller");
        let address = node.bootstrap();
        let quorum = format!("127.0.0.1:{}", free_port());
        self.properties().into_iter().fold(node, |node, (key, value)| {
            node.with(key, &value.replace("{address}", &address).replace("{quorum}", &quorum))
        })
    }

    /// Returns a stopped three-node Barnabas cluster.
    #[must_use]
    pub fn cluster(&self) -> Cluster {
        Cluster::new(&self.properties()).with_access(self.admin())
    }

    /// Starts Apache Kafka with the same configuration, for comparison.
    #[must_use]
    pub fn kafka(&self) -> Kafka {
        Kafka::start(&self.properties())
    }
}

fn login(user: &str) -> Login {
    Login {
        mechanism: "PLAIN".to_owned(),
        user: user.to_owned(),
        password: password(user),
        is_token: false,
    }
}
