//! Secured nodes, of Barnabas and of Apache Kafka, and what their clients need to get in.
//!
//! The nodes have one listener for clients and brokers and one for controllers, both with the protocol
//! that the test names. Nodes log in as `node`, operators as `admin`; both are super users where there
//! is an authorizer. Anybody else in [`USERS`] may log in (`PLAIN`, or a certificate where there is no
//! SASL) and nothing more.

mod access;
mod certificates;

use tempfile::TempDir;

use crate::barnabas::Node;
use crate::cluster::Cluster;
use crate::kafka::Kafka;
use crate::ports::free_port;

pub use access::{Access, Login};
pub use certificates::{Authority, Certificate, STORE_PASSWORD};

/// Who can log in by `PLAIN`; the password is [`password`]'s.
pub const USERS: [&str; 5] = ["node", "admin", "alice", "bob", "carol"];

/// What the listener for clients lets them log in by.
pub const MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];

/// What `authorizer.class.name` is where access control entries decide.
pub const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// How the nodes of a test are secured.
#[derive(Debug)]
pub struct Secured {
    directory: TempDir,
    authority: Authority,
    protocol: &'static str,
    properties: Vec<(String, String)>,
}

/// The password of a user.
#[must_use]
pub fn password(user: &str) -> String {
    format!("{user}-secret")
}

impl Secured {
    /// Nodes whose listeners speak `SSL`, `SASL_PLAINTEXT` or `SASL_SSL`. With `SSL` everybody has to
    /// show a certificate.
    ///
    /// # Panics
    /// When the temporary directory is not writable.
    #[must_use]
    pub fn new(protocol: &'static str) -> Self {
        let directory = tempfile::tempdir().expect("the temporary directory is writable");
        let authority = Authority::new(directory.path());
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

    /// Nodes and controllers log in by PLAIN. SCRAM is there for whom a test gives credentials.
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

    /// Nobody but the super users may do what no ACL allows.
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

    /// Has the nodes read keystore and truststore of this type, `JKS` or `PKCS12`, instead of PEM files.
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

    /// Who vouches for the nodes.
    #[must_use]
    pub fn authority(&self) -> &Authority {
        &self.authority
    }

    /// How a user gets in: by his password, or by his certificate where there is no SASL.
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

    /// How operators get in, who may do everything.
    #[must_use]
    pub fn admin(&self) -> Access {
        self.access("admin")
    }

    /// What stands in the nodes' files, where `{address}` is a node's address for clients and
    /// `{quorum}` the one for controllers.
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

    /// One Barnabas that does not run yet.
    #[must_use]
    pub fn node(&self) -> Node {
        let node = Node::new().with("process.roles", "broker,controller");
        let (address, quorum) = (node.bootstrap(), format!("127.0.0.1:{}", free_port()));
        self.properties().into_iter().fold(node, |node, (key, value)| {
            node.with(key, &value.replace("{address}", &address).replace("{quorum}", &quorum))
        })
    }

    /// Three Barnabas nodes that do not run yet.
    #[must_use]
    pub fn cluster(&self) -> Cluster {
        Cluster::new(&self.properties()).asked_by(self.admin())
    }

    /// A running Apache Kafka, to compare with.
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
