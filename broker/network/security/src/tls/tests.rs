//! In-memory TLS handshakes between a server and a client built from broker configs.

mod keystores;
mod restrictions;

use std::fs;
use std::path::{Path, PathBuf};

use broker_config::{BrokerConfig, Sources};
use p12_keystore::{EncryptionAlgorithm, KeyStore, KeyStoreEntry, PrivateKey, PrivateKeyChain};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType, date_time_ymd,
};
use rustls::{ClientConnection, ConnectionCommon, ServerConnection};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{PrivateKeyDer, UnixTime};
use tempfile::TempDir;

use super::material::{TlsMaterial, TlsSetupError};
use super::*;

/// A test CA.
struct TestCa {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

/// A certificate with its key.
struct KeyAndCert {
    certificate: String,
    key: String,
}

/// A directory for keystores.
struct Files(TempDir);

fn params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

impl TestCa {
    fn new(name: &str) -> Self {
        let mut params = params(name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let pem = params.self_signed(&key).unwrap().pem();
        Self { issuer: Issuer::new(params, key), pem }
    }

    fn sign(&self, params: &CertificateParams) -> KeyAndCert {
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap().pem();
        KeyAndCert { certificate, key: key.serialize_pem() }
    }

    fn issue(&self, name: &str) -> KeyAndCert {
        self.sign(&params(name))
    }
}

impl KeyAndCert {
    /// Creates a self-signed certificate.
    fn self_signed(params: &CertificateParams) -> Self {
        let key = KeyPair::generate().unwrap();
        let certificate = params.self_signed(&key).unwrap().pem();
        Self { certificate, key: key.serialize_pem() }
    }

    fn pem(&self) -> String {
        format!("{}{}", self.key, self.certificate)
    }

    fn pkcs12(&self, password: &str, algorithm: EncryptionAlgorithm) -> Vec<u8> {
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes()).unwrap();
        let key = PrivateKey::from_der(key.secret_der()).unwrap();
        let certificate = CertificateDer::from_pem_slice(self.certificate.as_bytes()).unwrap();
        let certificate = p12_keystore::Certificate::from_der(&certificate).unwrap();
        let mut store = KeyStore::new();
        let chain = PrivateKeyChain::new("1", key, [certificate]);
        store.add_entry("me", KeyStoreEntry::PrivateKeyChain(chain));
        store.writer(password).encryption_algorithm(algorithm).write().unwrap()
    }
}

impl Files {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        let path = self.path().join(name);
        fs::write(&path, content).unwrap();
        path
    }

    /// Writes a keystore and a truststore, and returns the configs that use them.
    fn stores(&self, name: &str, identity: &KeyAndCert, trusted: &[&str]) -> Vec<String> {
        let keystore = self.write(&format!("{name}.keystore"), identity.pem());
        let truststore = self.write(&format!("{name}.truststore"), trusted.concat());
        vec![
            format!("ssl.keystore.location={}", keystore.display()),
            format!("ssl.truststore.location={}", truststore.display()),
        ]
    }
}

fn config(settings: &[String], more: &[&str]) -> BrokerConfig {
    let more = more.iter().filter(|entry| !entry.is_empty()).map(|entry| (*entry).to_owned());
    let overrides = settings.iter().cloned().chain(more).collect();
    let sources = Sources { overrides, ..Sources::default() };
    BrokerConfig::load(&sources).unwrap().config
}

fn material(settings: &[String], more: &[&str]) -> Result<TlsMaterial, TlsSetupError> {
    TlsMaterial::read(config(settings, more).tls("SSL").unwrap())
}

fn server(settings: &[String], more: &[&str]) -> ServerTls {
    ServerTls::new(material(settings, more).unwrap().server().unwrap())
}

fn client(settings: &[String], more: &[&str]) -> ClientTls {
    ClientTls::new(material(settings, more).unwrap().client().unwrap())
}

/// Runs a handshake. Returns the client's principal, or the side that failed and its error.
fn handshake(server: &ServerTls, client: &ClientTls, host: &str) -> Result<String, String> {
    let (config, name) = client.for_host(host).unwrap();
    let mut client_side = ClientConnection::new(config, name).unwrap();
    let mut server_side = ServerConnection::new(server.config()).unwrap();
    while client_side.is_handshaking() || server_side.is_handshaking() {
        pass(&mut client_side, &mut server_side)
            .map_err(|error| format!("server: {}", explain(&error)))?;
        pass(&mut server_side, &mut client_side)
            .map_err(|error| format!("client: {}", explain(&error)))?;
    }
    let chain = server_side.peer_certificates().unwrap_or_default();
    server
        .principal(chain)
        .map(|principal| principal.to_string())
        .map_err(|error| error.to_string())
}

fn pass<A, B>(
    from: &mut ConnectionCommon<A>,
    to: &mut ConnectionCommon<B>,
) -> Result<(), rustls::Error> {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).unwrap();
    }
    let mut bytes = bytes.as_slice();
    while !bytes.is_empty() {
        to.read_tls(&mut bytes).unwrap();
        to.process_new_packets()?;
    }
    Ok(())
}

#[test]
fn maps_client_certificate_to_principal() {
    let files = Files::new();
    let ca = TestCa::new("ca");
    let broker = files.stores("broker", &ca.issue("broker"), &[&ca.pem]);
    let alice = client(&files.stores("alice", &ca.issue("alice"), &[&ca.pem]), &[]);
    let anonymous =
        client(&files.stores("nobody", &ca.issue("x"), &[&ca.pem]), &["ssl.keystore.location="]);
    let principal = |auth: &str, more: &str, client: &ClientTls| {
        handshake(
            &server(&broker, &[&format!("ssl.client.auth={auth}"), more]),
            client,
            "localhost",
        )
    };
    const SHORT: &str = "ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/U";
    assert_eq!(principal("required", "", &alice), Ok("User:CN=alice".into()));
    assert_eq!(principal("requested", SHORT, &alice), Ok("User:ALICE".into()));
    assert_eq!(principal("requested", "", &anonymous), Ok("User:ANONYMOUS".into()));
    assert_eq!(principal("none", "", &alice), Ok("User:ANONYMOUS".into()));
    let error = principal("required", "", &anonymous).unwrap_err();
    assert!(error.contains("sent no certificate"), "{error}");
}

#[test]
fn accepts_legacy_certificates_like_java() {
    let files = Files::new();
    let ca = TestCa::new("ca");
    let alice = files.stores("alice", &ca.issue("alice"), &[&ca.pem]);
    let handshakes = |name: &str, identity: &KeyAndCert, trusted: &str| {
        let settings = files.stores(name, identity, &[&ca.pem, trusted]);
        let by_certificate = server(&alice, &["ssl.client.auth=required"]);
        let peer = files.stores("far", &ca.issue("far"), &[&ca.pem, trusted]);
        let as_client = handshake(&by_certificate, &client(&settings, &[]), "localhost");
        let as_server = handshake(&server(&settings, &[]), &client(&peer, &[]), "localhost");
        (as_client, as_server)
    };
    // A CA certificate used as a leaf, as `openssl req -x509` creates it.
    let mut own = params("own");
    own.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let (client, server) = handshakes("own", &ca.sign(&own), "");
    assert_eq!((client, server.is_ok()), (Ok("User:CN=own".into()), true));
    let own = KeyAndCert::self_signed(&own);
    let (client, server) = handshakes("alone", &own, &own.certificate);
    assert!(client.unwrap_err().contains("not in ssl.truststore"), "alice does not trust it");
    assert_eq!(server, Ok("User:ANONYMOUS".into()));
}

#[test]
fn trusted_leaf_cannot_issue_certificates() {
    let files = Files::new();
    let ca = TestCa::new("ca");
    // Alice signs a certificate with her own key.
    let key = KeyPair::generate().unwrap();
    let alice = params("alice").signed_by(&key, &ca.issuer).unwrap();
    let by_alice = TestCa { issuer: Issuer::new(params("alice"), key), pem: alice.pem() };
    let forged = by_alice.issue("admin");
    let broker = files.stores("broker", &ca.issue("broker"), &[&ca.pem, &alice.pem()]);
    let broker = server(&broker, &["ssl.client.auth=required"]);
    let forged = client(&files.stores("forged", &forged, &[&ca.pem]), &[]);
    let error = handshake(&broker, &forged, "localhost").unwrap_err();
    assert!(error.starts_with("server: "), "{error}");
    // It also fails if the chain includes Alice's certificate.
    let mut chain = by_alice.issue("admin");
    chain.certificate.push_str(&alice.pem());
    let forged = client(&files.stores("forged", &chain, &[&ca.pem]), &[]);
    assert!(handshake(&broker, &forged, "localhost").is_err());
}

#[test]
fn explains_certificate_errors() {
    let files = Files::new();
    let ca = TestCa::new("ca");
    let alice = files.stores("alice", &ca.issue("alice"), &[&ca.pem]);
    let error = |change: &dyn Fn(&mut CertificateParams), host: &str| {
        let mut params = params("broker");
        change(&mut params);
        let broker = files.stores("broker", &ca.sign(&params), &[&ca.pem]);
        handshake(&server(&broker, &[]), &client(&alice, &[]), host).unwrap_err()
    };
    let wrong_name = error(&|_| (), "kafka-2");
    assert_eq!(
        wrong_name,
        "client: the peer's certificate is for localhost, not kafka-2: create one with kafka-2 as \
         a subject alternative name, or connect to a name in the certificate"
    );
    let expired = error(&|params| params.not_after = date_time_ymd(2020, 1, 1), "localhost");
    assert!(expired.contains("expired on Jan  1 00:00:00 2020"), "{expired}");
    let future = error(&|params| params.not_before = date_time_ymd(3000, 1, 1), "localhost");
    assert!(future.contains("check the clocks"), "{future}");
    let for_clients = |params: &mut CertificateParams| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    };
    let purpose = error(&for_clients, "localhost");
    assert!(purpose.contains("extended key usage"), "{purpose}");
    let broker = server(&files.stores("broker", &ca.issue("broker"), &[&ca.pem]), &[]);
    let other = TestCa::new("other");
    let untrusting = client(&files.stores("stranger", &ca.issue("x"), &[&other.pem]), &[]);
    let unknown = handshake(&broker, &untrusting, "localhost").unwrap_err();
    assert!(unknown.contains("not in ssl.truststore: add the CA there"), "{unknown}");
    let unverified = client(&alice, &["ssl.endpoint.identification.algorithm="]);
    assert_eq!(handshake(&broker, &unverified, "kafka-2"), Ok("User:ANONYMOUS".into()));
}

#[test]
fn host_names_that_end_in_a_number_are_verified() {
    let files = Files::new();
    let ca = TestCa::new("ca");
    let alice = client(&files.stores("alice", &ca.issue("alice"), &[&ca.pem]), &[]);
    let connect = |certified: &str, host: &str| {
        let params = CertificateParams::new(vec![certified.to_owned()]).unwrap();
        handshake(
            &server(&files.stores("broker", &ca.sign(&params), &[&ca.pem]), &[]),
            &alice,
            host,
        )
    };
    assert_eq!(connect("kafka.1", "kafka.1"), Ok("User:ANONYMOUS".into()));
    for other in ["kafka.2", "kafka.1.invalid", "kafka.*.invalid"] {
        let error = connect(other, "kafka.1").unwrap_err();
        assert!(error.contains(&format!("is for {other}, not kafka.1:")), "{error}");
    }
    assert!(alice.for_host("10.1").is_err());
}

#[test]
fn explains_keystore_errors() {
    let files = Files::new();
    let ca = TestCa::new("ca");
    let broker = files.stores("broker", &ca.issue("broker"), &[&ca.pem]);
    let error = |settings: &[String], more: &[&str]| {
        let built = material(settings, more).and_then(|material| material.server());
        built.unwrap_err().to_string()
    };
    let none = error(&broker, &["ssl.keystore.location="]);
    assert!(none.starts_with("it has no certificate; set ssl.keystore"), "{none}");
    let missing = error(&broker, &["ssl.keystore.location=/not/there"]);
    assert!(missing.contains("cannot read /not/there: No such file"), "{missing}");
    let mismatched = KeyAndCert { key: ca.issue("x").key, ..ca.issue("broker") };
    let mismatched = error(&files.stores("unfit", &mismatched, &[]), &[]);
    assert!(mismatched.ends_with("its certificate does not match its private key"), "{mismatched}");
    let empty = error(&files.stores("empty", &ca.issue("x"), &[]), &["ssl.client.auth=required"]);
    assert!(empty.contains("empty.truststore cannot be used: it is empty"), "{empty}");
}

#[test]
fn reloads_once_key_and_certificate_match() {
    let files = Files::new();
    let ca = TestCa::new("ca");
    let old = ca.issue("broker");
    let new = ca.issue("broker");
    let settings = files.stores("broker", &old, &[&ca.pem]);
    let config =
        config(&settings, &["listeners=SSL://localhost:9093", "inter.broker.listener.name=SSL"]);
    let tls = NodeTls::open(&config).unwrap();
    let alice = client(&files.stores("alice", &ca.issue("alice"), &[&ca.pem]), &[]);
    // Writes the keystore, polls once, and returns the chain that new connections get.
    let poll = |key: &KeyAndCert, certificate: &KeyAndCert| {
        let pem = format!("{}{}", key.key, certificate.certificate);
        files.write("broker.keystore", pem);
        tls.renew(&config);
        let server = tls.server("SSL").unwrap();
        handshake(server, &alice, "localhost").unwrap();
        server.0.load().chain.clone()
    };
    let before = poll(&old, &old);
    assert_eq!(poll(&old, &new), before, "only the certificate has changed");
    assert_eq!(poll(&old, &new), before, "the certificate does not match the key");
    assert_eq!(poll(&new, &new), before, "the key may still be being written");
    let after = poll(&new, &new);
    assert_ne!(after, before);
    assert_eq!(poll(&new, &new), after);
    let mut other = params("other");
    other.subject_alt_names.clear();
    let other = ca.sign(&other);
    poll(&other, &other);
    assert_eq!(poll(&other, &other), after, "a DN change needs ssl.allow.dn.changes or a restart");
    let mut old = params("broker");
    old.not_after = date_time_ymd(2020, 1, 1);
    let old = ca.sign(&old);
    poll(&old, &old);
    assert_eq!(poll(&old, &old), after, "an expired certificate must not be loaded");
}

/// The replacement may have another DN or fewer SANs.
#[test]
fn unusable_certificate_can_be_replaced_by_any() {
    let files = Files::new();
    let ca = TestCa::new("ca");
    let mut expired = params("broker");
    expired.not_after = date_time_ymd(2020, 1, 1);
    let mut wrong_host = params("broker");
    wrong_host.subject_alt_names = vec![SanType::DnsName("kafka-9".try_into().unwrap())];
    for useless in [&expired, &wrong_host] {
        let settings = files.stores("broker", &ca.sign(useless), &[&ca.pem]);
        let listener = ["listeners=SSL://localhost:9093", "inter.broker.listener.name=SSL"];
        let config = config(&settings, &listener);
        let tls = NodeTls::open(&config).unwrap();
        let chain = || tls.server("SSL").unwrap().0.load().chain.clone();
        let before = chain();
        let mut other = params("other");
        other.subject_alt_names = vec![SanType::DnsName("kafka-1".try_into().unwrap())];
        files.write("broker.keystore", ca.sign(&other).pem());
        tls.renew(&config);
        tls.renew(&config);
        assert_ne!(chain(), before);
    }
}

/// The CA's clock may be ahead.
#[test]
fn retries_certificate_until_it_is_valid() {
    let files = Files::new();
    let ca = TestCa::new("ca");
    let settings = files.stores("broker", &ca.issue("broker"), &[&ca.pem]);
    let at = |seconds| UnixTime::since_unix_epoch(std::time::Duration::from_secs(seconds));
    let mut params = params("broker");
    params.not_before = date_time_ymd(2100, 1, 1);
    let early = ca.sign(&params);
    files.write("broker.keystore", early.pem());
    let material = material(&settings, &[]).unwrap();
    let chain = material.chain().unwrap();
    let problem = renewal::check_time(&chain, at(1_800_000_000)).unwrap_err();
    assert!(problem.to_string().contains("is not valid before Jan  1 00:00:00 2100"), "{problem}");
    assert!(renewal::check_time(&chain, at(4_102_444_801)).is_ok());
    // Until then, every poll retries it, but the error is logged only once.
    let mut state =
        renewal::Renewal::new(self::material(&settings, &["ssl.client.auth=required"]).unwrap());
    assert!(state.observe(&material));
    assert!(state.rejected(material.clone(), &problem));
    assert!(state.observe(&material));
    assert!(!state.rejected(material, &problem));
}

/// The certificate may be from a public CA, while the truststore is only for clients.
#[test]
fn single_node_reloads_certificate_from_untrusted_ca() {
    let files = Files::new();
    let ca = TestCa::new("ca");
    let public = TestCa::new("public");
    let settings = files.stores("broker", &public.issue("broker"), &[&ca.pem]);
    let config = config(&settings, &["listeners=SSL://:9093", "inter.broker.listener.name=SSL"]);
    let tls = NodeTls::open(&config).unwrap();
    let chain = || tls.server("SSL").unwrap().0.load().chain.clone();
    let before = chain();
    files.write("broker.keystore", public.issue("broker").pem());
    // A change is applied once it is the same in two polls.
    tls.renew(&config);
    tls.renew(&config);
    assert_ne!(chain(), before);
}

#[test]
fn dn_and_san_changes_need_opt_in() {
    let files = Files::new();
    let ca = TestCa::new("ca");
    let chain = |identity: &KeyAndCert| {
        let settings = files.stores("x", identity, &[&ca.pem]);
        material(&settings, &[]).unwrap().server().unwrap().chain
    };
    let mut nameless = params("broker");
    nameless.subject_alt_names.clear();
    let broker = chain(&ca.issue("broker"));
    let other = chain(&ca.issue("other"));
    let nameless = chain(&ca.sign(&nameless));
    let error = |new: &[CertificateDer<'_>], more: &[&str]| {
        let tls = config(&[], more).tls("SSL").unwrap();
        renewal::may_replace(&broker, new, &tls, &[]).err().map(|problem| problem.to_string())
    };
    assert!(error(&other, &[]).unwrap().contains("DN changed from CN=broker to CN=other"));
    assert!(error(&nameless, &[]).unwrap().contains("lacks the names localhost"));
    assert_eq!(error(&other, &["ssl.allow.dn.changes=true"]), None);
    assert_eq!(error(&nameless, &["ssl.allow.san.changes=true"]), None);
}

#[test]
fn reads_inline_pem_configs() {
    let ca = TestCa::new("ca");
    let one_line = |pem: &str| pem.trim().replace('\n', " ");
    let broker = ca.issue("broker");
    let text = [
        format!("ssl.keystore.key={}", one_line(&broker.key)),
        format!("ssl.keystore.certificate.chain={}", one_line(&broker.certificate)),
        format!("ssl.truststore.certificates={}", one_line(&ca.pem)),
    ];
    let both = ["ssl.keystore.type=PEM", "ssl.truststore.type=PEM"];
    assert!(handshake(&server(&text, &both), &client(&text, &both), "localhost").is_ok());
    let error = |settings: &[String]| {
        let overrides = settings.to_vec();
        let loaded = BrokerConfig::load(&Sources { overrides, ..Sources::default() });
        loaded.unwrap().config.tls("SSL").unwrap_err().to_string()
    };
    let [key, chain, _] = &text;
    let alone = error(std::slice::from_ref(key));
    assert!(
        alone.ends_with(
            "ssl.keystore.key=[hidden]: the certificate for this key is missing; set \
             ssl.keystore.certificate.chain"
        ),
        "{alone}"
    );
    assert!(error(std::slice::from_ref(chain)).ends_with("set ssl.keystore.key"));
}

#[test]
fn stores_open_with_their_passwords() {
    let files = Files::new();
    let ca = TestCa::new("ca");
    let alice = client(&files.stores("alice", &ca.issue("alice"), &[&ca.pem]), &[]);
    let broker = ca.issue("broker");
    for algorithm in [
        EncryptionAlgorithm::PbeWithHmacSha256AndAes256,
        EncryptionAlgorithm::PbeWithShaAnd3KeyTripleDesCbc,
        EncryptionAlgorithm::PbeWithShaAnd40BitRc4Cbc,
    ] {
        let store = broker.pkcs12("secret", algorithm);
        // keytool writes PKCS#12 to files named `.jks`.
        let path = files.write("broker.jks", store);
        let settings = [format!("ssl.keystore.location={}", path.display())];
        let built = |more: &[&str]| material(&settings, more).and_then(|built| built.server());
        let open = built(&["ssl.keystore.type=JKS", "ssl.keystore.password=secret"]).unwrap();
        assert!(handshake(&ServerTls::new(open), &alice, "localhost").is_ok(), "{algorithm:?}");
        let wrong = built(&["ssl.keystore.password=other"]).unwrap_err().to_string();
        assert!(wrong.ends_with(
            "broker.jks cannot be used: the password is wrong, or the store is corrupt"
        ));
        assert!(built(&[]).unwrap_err().to_string().ends_with("it needs a password"));
    }
}

#[test]
fn modified_certificate_never_changes_principal() {
    let ca = TestCa::new("ca");
    let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
    let trusted = der(&ca.pem);
    let alice = der(&ca.issue("alice").certificate);
    let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(1_800_000_000));
    let name = |chain: Vec<u8>| verify_client_chain(vec![trusted.clone()], &[chain.into()], now);
    assert_eq!(name(alice.to_vec()).as_deref(), Some("CN=alice"));
    for at in 0..alice.len() {
        for bit in [0x01, 0x20, 0x80] {
            let mut changed = alice.to_vec();
            changed[at] ^= bit;
            let named = name(changed);
            assert!(named.as_deref().is_none_or(|name| name == "CN=alice"), "{at}: {named:?}");
        }
    }
}

#[test]
fn rejects_a_principal_that_is_not_valid_utf8() {
    let files = Files::new();
    let ca = TestCa::new("ca");
    let broker = files.stores("broker", &ca.issue("broker"), &[&ca.pem]);
    let pem = ca.issue("alice-?").certificate;
    let mut der = CertificateDer::from_pem_slice(pem.as_bytes()).unwrap().to_vec();
    let subject = der.windows(7).position(|window| window == b"alice-?").unwrap();
    der[subject + 6] = 0xe9;
    let chain = [CertificateDer::from(der)];
    let result = server(&broker, &[]).principal(&chain);
    assert!(matches!(result, Err(PrincipalError::InvalidUtf8)), "{result:?}");
    // An invalid part that the rules omit is harmless.
    let omitting = server(&broker, &["ssl.principal.mapping.rules=RULE:^CN=(.*)-.*$/$1/"]);
    assert_eq!(omitting.principal(&chain).unwrap().to_string(), "User:alice");
}

#[test]
fn spiffe_id_is_the_principal() {
    const SPIFFE: &str = "listener.name.ssl.barnabas.ssl.principal.source=spiffe";
    const RULE: &str = r"ssl.principal.mapping.rules=RULE:^spiffe:\/\/castle\/(.*)$/$1/";
    let files = Files::new();
    let ca = TestCa::new("ca");
    let broker = files.stores("broker", &ca.issue("broker"), &[&ca.pem]);
    let principal = |uris: &[&str], source: &str, rules: &str| {
        let mut params = params("subject");
        if !uris.is_empty() {
            params.distinguished_name = rcgen::DistinguishedName::new();
        }
        params
            .subject_alt_names
            .extend(uris.iter().map(|uri| SanType::URI((*uri).try_into().unwrap())));
        let client = client(&files.stores("client", &ca.sign(&params), &[&ca.pem]), &[]);
        handshake(
            &server(&broker, &["ssl.client.auth=required", source, rules]),
            &client,
            "localhost",
        )
    };
    let alice = "spiffe://castle/alice";
    let bob = "spiffe://castle/bob";
    assert_eq!(principal(&[alice], SPIFFE, "").unwrap(), "User:spiffe://castle/alice");
    assert_eq!(principal(&[bob], SPIFFE, RULE).unwrap(), "User:bob");
    assert_eq!(principal(&[], SPIFFE, "").unwrap(), "User:CN=subject");
    assert_eq!(principal(&[alice], "", "").unwrap(), "User:");
    assert_eq!(principal(&["CN=admin"], SPIFFE, "").unwrap(), "User:");
    assert!(principal(&[alice, bob], SPIFFE, "").unwrap_err().contains("exactly one URI"));
}
