//! Compares Barnabas' validation of certificate chains with Java's, on the chains that `Chains.java` generates.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use broker_config::{BrokerConfig, Sources};
use broker_security::tls::ClientTls;
use rustls::crypto::aws_lc_rs::{default_provider, sign};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, ServerConfig, ServerConnection, StreamOwned,
};
use tests::environment::workspace;
use tests::process::TEST_TIMEOUT;
use tests::secured::Secured;
use tests::tool::output_of;

/// The features for which the fallback validator exists.
const LEGACY: [&str; 8] = [
    "v1",
    "ca-as-leaf",
    "sha1",
    "ca-sha1",
    "critical-policies",
    "ca-critical-policies",
    "any-eku",
    "ca-eku-other",
];

/// The features that Barnabas may reject although Java accepts them. docs/operate/security.md lists them.
const STRICTER: [&str; 8] = [
    "ca-rsa-1024",
    "ca-maps-any-policy",
    "policy-any-inhibited",
    "root-names-other",
    "wildcard-cn",
    "sha224",
    "no-subject",
    "ca-names-directory",
];

/// A line of the output of `Chains.java`.
struct Chain {
    features: Vec<String>,
    java_accepts_client: bool,
    java_accepts_server: bool,
    identity: Arc<SingleCertAndKey>,
}

impl Chain {
    fn parse(line: &str, key: &PrivateKeyDer<'_>) -> Self {
        let columns: Vec<&str> = line.split(' ').collect();
        let certificates =
            columns[3..].iter().map(|text| BASE64_STANDARD.decode(text).unwrap().into());
        let key = CertifiedKey::new(certificates.collect(), sign::any_ecdsa_type(key).unwrap());
        Self {
            features: columns[0].split('+').map(str::to_owned).collect(),
            java_accepts_client: columns[1].parse().unwrap(),
            java_accepts_server: columns[2].parse().unwrap(),
            identity: Arc::new(key.into()),
        }
    }

    fn may_be_rejected(&self) -> bool {
        let has = |names: &[&str]| self.features.iter().any(|name| names.contains(&name.as_str()));
        let has_name_constraints = self.features.iter().any(|name| name.contains("-names"));
        has(&STRICTER) || (has(&LEGACY) && has_name_constraints)
    }
}

/// Returns whether the broker responds to ApiVersions from a client with this chain.
fn accepts_client(address: &str, broker_ca: &Path, chain: &Chain) -> bool {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(broker_ca).unwrap()).unwrap();
    let config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_client_cert_resolver(chain.identity.clone());
    let socket = TcpStream::connect(address).unwrap();
    socket.set_nodelay(true).unwrap();
    socket.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    let name = socket.peer_addr().unwrap().ip().into();
    let mut stream =
        StreamOwned::new(ClientConnection::new(Arc::new(config), name).unwrap(), socket);
    stream.write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0, 0]).is_ok()
        && stream.read_exact(&mut [0; 8]).is_ok()
}

/// Returns whether a node that connects to a server with this chain completes the handshake.
fn accepts_server(node: &ClientTls, chain: &Chain) -> bool {
    let config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(chain.identity.clone());
    let mut server = ServerConnection::new(Arc::new(config)).unwrap();
    let (config, name) = node.for_host("localhost").unwrap();
    let mut client = ClientConnection::new(config, name).unwrap();
    while client.is_handshaking() {
        let mut bytes = Vec::new();
        client.write_tls(&mut bytes).unwrap();
        let mut unread = bytes.as_slice();
        while !unread.is_empty() {
            server.read_tls(&mut unread).unwrap();
            server.process_new_packets().unwrap();
        }
        bytes.clear();
        server.write_tls(&mut bytes).unwrap();
        let mut unread = bytes.as_slice();
        while !unread.is_empty() {
            client.read_tls(&mut unread).unwrap();
            if client.process_new_packets().is_err() {
                return false;
            }
        }
    }
    true
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn no_chain_is_accepted_that_java_rejects() {
    let directory = tempfile::tempdir().unwrap();
    // The quick compiler that `tests::java` selects is too slow for RSA.
    let mut java = Command::new("java");
    java.arg("-XX:+UseSerialGC").arg(workspace().join("tests/java/Chains.java"));
    let output = output_of(java.arg(directory.path()), "").ok();
    let key = PrivateKeyDer::from_pem_file(directory.path().join("key.pem")).unwrap();
    let chains: Vec<Chain> = output.lines().map(|line| Chain::parse(line, &key)).collect();
    let accepted = chains.iter().filter(|chain| chain.java_accepts_client).count();
    assert!(accepted > 100 && chains.len() - accepted > 100, "{accepted} of {}", chains.len());

    let truststore = directory.path().join("roots.pem").display().to_string();
    let secured = Secured::new("SSL");
    let both = directory.path().join("both.pem");
    let roots = [Path::new(&truststore), &secured.authority().pem()].map(std::fs::read_to_string);
    std::fs::write(&both, roots.map(Result::unwrap).concat()).unwrap();
    let node = secured.node().with("ssl.truststore.location", &both.display().to_string());
    let node = node.with("connection.failed.authentication.delay.ms", "0");
    let mut broker = node.start();
    let overrides = vec![
        format!("ssl.truststore.location={truststore}"),
        "ssl.endpoint.identification.algorithm=".to_owned(),
    ];
    let config = BrokerConfig::load(&Sources { overrides, ..Sources::default() }).unwrap().config;
    let outgoing = ClientTls::open(&config.tls("SSL").unwrap()).unwrap();

    let mut differences = Vec::new();
    for chain in &chains {
        let as_client = accepts_client(&broker.bootstrap(), &secured.authority().pem(), chain);
        for (role, barnabas, java) in [
            ("client", as_client, chain.java_accepts_client),
            ("server", accepts_server(&outgoing, chain), chain.java_accepts_server),
        ] {
            if barnabas != java && (barnabas || !chain.may_be_rejected()) {
                let name = chain.features.join("+");
                differences.push(format!("{name} as {role}: Barnabas {barnabas}, Java {java}"));
            }
        }
    }
    assert!(differences.is_empty(), "{} differences: {differences:#?}", differences.len());

    let warning = r#""CN=host.example.com" with the legacy X.509 validator"#;
    let _ = broker.process().wait_for_line(warning);
    assert_eq!(broker.process().output().matches(warning).count(), 1);
}
