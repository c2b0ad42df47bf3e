//! In-memory TLS handshakes between a server and a client built from broker configs.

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

use super::material::{Material, Problem};
use super::*;

/// A test CA.
struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

/// A certificate with its key.
struct Person {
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

impl Authority {
    fn new(name: &str) -> Self {
        let mut params = params(name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let pem = params.self_signed(&key).unwrap().pem();
        Self { issuer: Issuer::new(params, key), pem }
    }

    fn sign(&self, params: &CertificateParams) -> Person {
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap().pem();
        Person { certificate, key: key.serialize_pem() }
    }

    fn person(&self, name: &str) -> Person {
        self.sign(&params(name))
    }
}

impl Person {
    /// Creates a self-signed certificate.
    fn alone(params: &CertificateParams) -> Self {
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
    fn who(&self, name: &str, person: &Person, trusted: &[&str]) -> Vec<String> {
        let keystore = self.write(&format!("{name}.keystore"), person.pem());
        let truststore = self.write(&format!("{name}.truststore"), trusted.concat());
        vec![
            format!("ssl.keystore.location={}", keystore.display()),
            format!("ssl.truststore.location={}", truststore.display()),
        ]
    }
}

fn config(settings: &[String], more: &[&str]) -> BrokerConfig {
    let more = more.iter().filter(|one| !one.is_empty()).map(|one| (*one).to_owned());
    let overrides = settings.iter().cloned().chain(more).collect();
    let sources = Sources { overrides, ..Sources::default() };
    BrokerConfig::load(&sources).unwrap().config
}

fn material(settings: &[String], more: &[&str]) -> Result<Material, Problem> {
    Material::read(config(settings, more).tls("SSL").unwrap())
}

fn server(settings: &[String], more: &[&str]) -> ServerTls {
    ServerTls::new(material(settings, more).unwrap().server().unwrap())
}

fn client(settings: &[String], more: &[&str]) -> ClientTls {
    ClientTls::new(material(settings, more).unwrap().client().unwrap())
}

/// Runs a handshake. Returns the client's principal, or the side that failed and its error.
fn meet(server: &ServerTls, client: &ClientTls, host: &str) -> Result<String, String> {
    let (config, name) = client.for_host(host).unwrap();
    let mut near = ClientConnection::new(config, name).unwrap();
    let mut far = ServerConnection::new(server.config()).unwrap();
    while near.is_handshaking() || far.is_handshaking() {
        pass(&mut near, &mut far).map_err(|error| format!("server: {}", explain(&error)))?;
        pass(&mut far, &mut near).map_err(|error| format!("client: {}", explain(&error)))?;
    }
    let shown = far.peer_certificates().unwrap_or_default();
    server.principal(shown).map(|who| who.to_string()).map_err(|error| error.to_string())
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
fn a_client_is_who_its_certificate_says() {
    let (files, ca) = (Files::new(), Authority::new("ca"));
    let broker = files.who("broker", &ca.person("broker"), &[&ca.pem]);
    let alice = client(&files.who("alice", &ca.person("alice"), &[&ca.pem]), &[]);
    let nobody =
        client(&files.who("nobody", &ca.person("x"), &[&ca.pem]), &["ssl.keystore.location="]);
    let who = |auth: &str, more: &str, client: &ClientTls| {
        meet(&server(&broker, &[&format!("ssl.client.auth={auth}"), more]), client, "localhost")
    };
    const SHORT: &str = "ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/U";
    assert_eq!(who("required", "", &alice), Ok("User:CN=alice".into()));
    assert_eq!(who("requested", SHORT, &alice), Ok("User:ALICE".into()));
    assert_eq!(who("requested", "", &nobody), Ok("User:ANONYMOUS".into()));
    assert_eq!(who("none", "", &alice), Ok("User:ANONYMOUS".into()));
    let refused = who("required", "", &nobody).unwrap_err();
    assert!(refused.contains("sent no certificate"), "{refused}");
}

#[test]
fn old_forms_of_certificates_are_taken_as_java_takes_them() {
    let (files, ca) = (Files::new(), Authority::new("ca"));
    let alice = files.who("alice", &ca.person("alice"), &[&ca.pem]);
    let meets = |name: &str, person: &Person, trusted: &str| {
        let settings = files.who(name, person, &[&ca.pem, trusted]);
        let by_certificate = server(&alice, &["ssl.client.auth=required"]);
        let far = files.who("far", &ca.person("far"), &[&ca.pem, trusted]);
        let as_client = meet(&by_certificate, &client(&settings, &[]), "localhost");
        let as_server = meet(&server(&settings, &[]), &client(&far, &[]), "localhost");
        (as_client, as_server)
    };
    // A CA certificate used as a leaf, as `openssl req -x509` creates it.
    let mut own = params("own");
    own.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let (client, server) = meets("own", &ca.sign(&own), "");
    assert_eq!((client, server.is_ok()), (Ok("User:CN=own".into()), true));
    let own = Person::alone(&own);
    let (client, server) = meets("alone", &own, &own.certificate);
    assert!(client.unwrap_err().contains("not in ssl.truststore"), "alice does not trust it");
    assert_eq!(server, Ok("User:ANONYMOUS".into()));
}

#[test]
fn who_is_trusted_vouches_for_nobody_else() {
    let (files, ca) = (Files::new(), Authority::new("ca"));
    // Alice signs a certificate with her own key.
    let key = KeyPair::generate().unwrap();
    let alice = params("alice").signed_by(&key, &ca.issuer).unwrap();
    let by_alice = Authority { issuer: Issuer::new(params("alice"), key), pem: alice.pem() };
    let forged = by_alice.person("admin");
    let broker = files.who("broker", &ca.person("broker"), &[&ca.pem, &alice.pem()]);
    let broker = server(&broker, &["ssl.client.auth=required"]);
    let forged = client(&files.who("forged", &forged, &[&ca.pem]), &[]);
    let refused = meet(&broker, &forged, "localhost").unwrap_err();
    assert!(refused.starts_with("server: "), "{refused}");
    // It also fails if the chain includes Alice's certificate.
    let mut chain = by_alice.person("admin");
    chain.certificate.push_str(&alice.pem());
    let forged = client(&files.who("forged", &chain, &[&ca.pem]), &[]);
    assert!(meet(&broker, &forged, "localhost").is_err());
}

#[test]
fn mistakes_with_certificates_are_named() {
    let (files, ca) = (Files::new(), Authority::new("ca"));
    let alice = files.who("alice", &ca.person("alice"), &[&ca.pem]);
    let refused = |change: &dyn Fn(&mut CertificateParams), host: &str| {
        let mut params = params("broker");
        change(&mut params);
        let broker = files.who("broker", &ca.sign(&params), &[&ca.pem]);
        meet(&server(&broker, &[]), &client(&alice, &[]), host).unwrap_err()
    };
    let wrong_name = refused(&|_| (), "kafka-2");
    assert_eq!(
        wrong_name,
        "client: the peer's certificate is for localhost, not kafka-2: create one with kafka-2 as \
         a subject alternative name, or connect to a name in the certificate"
    );
    let expired = refused(&|params| params.not_after = date_time_ymd(2020, 1, 1), "localhost");
    assert!(expired.contains("expired on Jan  1 00:00:00 2020"), "{expired}");
    let future = refused(&|params| params.not_before = date_time_ymd(3000, 1, 1), "localhost");
    assert!(future.contains("check the clocks"), "{future}");
    let for_clients = |params: &mut CertificateParams| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    };
    let purpose = refused(&for_clients, "localhost");
    assert!(purpose.contains("extended key usage"), "{purpose}");
    let broker = server(&files.who("broker", &ca.person("broker"), &[&ca.pem]), &[]);
    let other = Authority::new("other");
    let stranger = client(&files.who("stranger", &ca.person("x"), &[&other.pem]), &[]);
    let unknown = meet(&broker, &stranger, "localhost").unwrap_err();
    assert!(unknown.contains("not in ssl.truststore: add the CA there"), "{unknown}");
    let blind = client(&alice, &["ssl.endpoint.identification.algorithm="]);
    assert_eq!(meet(&broker, &blind, "kafka-2"), Ok("User:ANONYMOUS".into()));
}

#[test]
fn host_names_that_end_in_a_number_are_verified() {
    let (files, ca) = (Files::new(), Authority::new("ca"));
    let alice = client(&files.who("alice", &ca.person("alice"), &[&ca.pem]), &[]);
    let connect = |certified: &str, host: &str| {
        let params = CertificateParams::new(vec![certified.to_owned()]).unwrap();
        meet(&server(&files.who("broker", &ca.sign(&params), &[&ca.pem]), &[]), &alice, host)
    };
    assert_eq!(connect("kafka.1", "kafka.1"), Ok("User:ANONYMOUS".into()));
    for other in ["kafka.2", "kafka.1.invalid", "kafka.*.invalid"] {
        let error = connect(other, "kafka.1").unwrap_err();
        assert!(error.contains(&format!("is for {other}, not kafka.1:")), "{error}");
    }
    assert!(alice.for_host("10.1").is_err());
}

#[test]
fn mistakes_with_keystores_are_named() {
    let (files, ca) = (Files::new(), Authority::new("ca"));
    let broker = files.who("broker", &ca.person("broker"), &[&ca.pem]);
    let refused = |settings: &[String], more: &[&str]| {
        let made = material(settings, more).and_then(|material| material.server());
        made.unwrap_err().to_string()
    };
    let none = refused(&broker, &["ssl.keystore.location="]);
    assert!(none.starts_with("it has no certificate; set ssl.keystore"), "{none}");
    let missing = refused(&broker, &["ssl.keystore.location=/not/there"]);
    assert!(missing.contains("cannot read /not/there: No such file"), "{missing}");
    let unfit = Person { key: ca.person("x").key, ..ca.person("broker") };
    let unfit = refused(&files.who("unfit", &unfit, &[]), &[]);
    assert!(unfit.ends_with("its certificate does not match its private key"), "{unfit}");
    let empty = refused(&files.who("empty", &ca.person("x"), &[]), &["ssl.client.auth=required"]);
    assert!(empty.contains("empty.truststore cannot be used: it is empty"), "{empty}");
}

#[test]
fn a_renewed_pair_is_taken_when_it_fits() {
    let (files, ca) = (Files::new(), Authority::new("ca"));
    let (old, new) = (ca.person("broker"), ca.person("broker"));
    let settings = files.who("broker", &old, &[&ca.pem]);
    let config =
        config(&settings, &["listeners=SSL://localhost:9093", "inter.broker.listener.name=SSL"]);
    let tls = NodeTls::open(&config).unwrap();
    let alice = client(&files.who("alice", &ca.person("alice"), &[&ca.pem]), &[]);
    // Writes the keystore, polls once, and returns the chain that new connections get.
    let look = |key: &Person, certificate: &Person| {
        let pem = format!("{}{}", key.key, certificate.certificate);
        files.write("broker.keystore", pem);
        tls.renew(&config);
        let server = tls.server("SSL").unwrap();
        meet(server, &alice, "localhost").unwrap();
        server.0.load().shown.clone()
    };
    let before = look(&old, &old);
    assert_eq!(look(&old, &new), before, "only the certificate has changed");
    assert_eq!(look(&old, &new), before, "the certificate does not match the key");
    assert_eq!(look(&new, &new), before, "the key may still be being written");
    let after = look(&new, &new);
    assert_ne!(after, before);
    assert_eq!(look(&new, &new), after);
    let mut other = params("other");
    other.subject_alt_names.clear();
    let other = ca.sign(&other);
    look(&other, &other);
    assert_eq!(look(&other, &other), after, "a DN change needs ssl.allow.dn.changes or a restart");
    let mut old = params("broker");
    old.not_after = date_time_ymd(2020, 1, 1);
    let old = ca.sign(&old);
    look(&old, &old);
    assert_eq!(look(&old, &old), after, "an expired certificate must not be loaded");
}

/// The replacement may have another DN or fewer SANs.
#[test]
fn a_certificate_that_serves_nobody_is_replaced_by_any_other() {
    let (files, ca) = (Files::new(), Authority::new("ca"));
    let mut expired = params("broker");
    expired.not_after = date_time_ymd(2020, 1, 1);
    let mut strange = params("broker");
    strange.subject_alt_names = vec![SanType::DnsName("kafka-9".try_into().unwrap())];
    for useless in [&expired, &strange] {
        let settings = files.who("broker", &ca.sign(useless), &[&ca.pem]);
        let listener = ["listeners=SSL://localhost:9093", "inter.broker.listener.name=SSL"];
        let config = config(&settings, &listener);
        let tls = NodeTls::open(&config).unwrap();
        let shown = || tls.server("SSL").unwrap().0.load().shown.clone();
        let before = shown();
        let mut other = params("other");
        other.subject_alt_names = vec![SanType::DnsName("kafka-1".try_into().unwrap())];
        files.write("broker.keystore", ca.sign(&other).pem());
        tls.renew(&config);
        tls.renew(&config);
        assert_ne!(shown(), before);
    }
}

/// The CA's clock may be ahead.
#[test]
fn a_certificate_that_is_not_valid_yet_is_taken_when_it_is() {
    let (files, ca) = (Files::new(), Authority::new("ca"));
    let settings = files.who("broker", &ca.person("broker"), &[&ca.pem]);
    let at = |seconds| UnixTime::since_unix_epoch(std::time::Duration::from_secs(seconds));
    let mut params = params("broker");
    params.not_before = date_time_ymd(2100, 1, 1);
    let early = ca.sign(&params);
    files.write("broker.keystore", early.pem());
    let material = material(&settings, &[]).unwrap();
    let shown = material.shown().unwrap();
    let problem = renewal::check_time(&shown, at(1_800_000_000)).unwrap_err();
    assert!(problem.to_string().contains("is not valid before Jan  1 00:00:00 2100"), "{problem}");
    assert!(renewal::check_time(&shown, at(4_102_444_801)).is_ok());
    // Until then, every poll retries it, but the error is logged only once.
    let mut known =
        renewal::Renewal::new(self::material(&settings, &["ssl.client.auth=required"]).unwrap());
    assert!(known.look(&material));
    assert!(known.refused(material.clone(), &problem));
    assert!(known.look(&material));
    assert!(!known.refused(material, &problem));
}

/// The certificate may be from a public CA, while the truststore is only for clients.
#[test]
fn who_is_alone_renews_a_certificate_that_he_himself_would_not_believe() {
    let (files, ca, public) = (Files::new(), Authority::new("ca"), Authority::new("public"));
    let settings = files.who("broker", &public.person("broker"), &[&ca.pem]);
    let config = config(&settings, &["listeners=SSL://:9093", "inter.broker.listener.name=SSL"]);
    let tls = NodeTls::open(&config).unwrap();
    let shown = || tls.server("SSL").unwrap().0.load().shown.clone();
    let before = shown();
    files.write("broker.keystore", public.person("broker").pem());
    // A change is applied once it is the same in two polls.
    tls.renew(&config);
    tls.renew(&config);
    assert_ne!(shown(), before);
}

#[test]
fn names_may_change_when_that_is_allowed() {
    let (files, ca) = (Files::new(), Authority::new("ca"));
    let shown = |person: &Person| {
        let settings = files.who("x", person, &[&ca.pem]);
        material(&settings, &[]).unwrap().server().unwrap().shown
    };
    let mut nameless = params("broker");
    nameless.subject_alt_names.clear();
    let broker = shown(&ca.person("broker"));
    let (other, nameless) = (shown(&ca.person("other")), shown(&ca.sign(&nameless)));
    let refused = |new: &[CertificateDer<'_>], more: &[&str]| {
        let tls = config(&[], more).tls("SSL").unwrap();
        renewal::may_replace(&broker, new, &tls, &[]).err().map(|problem| problem.to_string())
    };
    assert!(refused(&other, &[]).unwrap().contains("DN changed from CN=broker to CN=other"));
    assert!(refused(&nameless, &[]).unwrap().contains("lacks the names localhost"));
    assert_eq!(refused(&other, &["ssl.allow.dn.changes=true"]), None);
    assert_eq!(refused(&nameless, &["ssl.allow.san.changes=true"]), None);
}

#[test]
fn keys_may_stand_in_the_settings() {
    let ca = Authority::new("ca");
    let one_line = |pem: &str| pem.trim().replace('\n', " ");
    let broker = ca.person("broker");
    let text = [
        format!("ssl.keystore.key={}", one_line(&broker.key)),
        format!("ssl.keystore.certificate.chain={}", one_line(&broker.certificate)),
        format!("ssl.truststore.certificates={}", one_line(&ca.pem)),
    ];
    let both = ["ssl.keystore.type=PEM", "ssl.truststore.type=PEM"];
    assert!(meet(&server(&text, &both), &client(&text, &both), "localhost").is_ok());
    let refused = |settings: &[String]| {
        let overrides = settings.to_vec();
        let loaded = BrokerConfig::load(&Sources { overrides, ..Sources::default() });
        loaded.unwrap().config.tls("SSL").unwrap_err().to_string()
    };
    let [key, chain, _] = &text;
    let alone = refused(std::slice::from_ref(key));
    assert!(
        alone.ends_with(
            "ssl.keystore.key=[hidden]: the certificate for this key is missing; set \
             ssl.keystore.certificate.chain"
        ),
        "{alone}"
    );
    assert!(refused(std::slice::from_ref(chain)).ends_with("set ssl.keystore.key"));
}

#[test]
fn stores_open_with_their_passwords() {
    let (files, ca) = (Files::new(), Authority::new("ca"));
    let alice = client(&files.who("alice", &ca.person("alice"), &[&ca.pem]), &[]);
    let broker = ca.person("broker");
    for algorithm in [
        EncryptionAlgorithm::PbeWithHmacSha256AndAes256,
        EncryptionAlgorithm::PbeWithShaAnd3KeyTripleDesCbc,
        EncryptionAlgorithm::PbeWithShaAnd40BitRc4Cbc,
    ] {
        let store = broker.pkcs12("secret", algorithm);
        // keytool writes PKCS#12 to files named `.jks`.
        let path = files.write("broker.jks", store);
        let settings = [format!("ssl.keystore.location={}", path.display())];
        let made = |more: &[&str]| material(&settings, more).and_then(|made| made.server());
        let open = made(&["ssl.keystore.type=JKS", "ssl.keystore.password=secret"]).unwrap();
        assert!(meet(&ServerTls::new(open), &alice, "localhost").is_ok(), "{algorithm:?}");
        let wrong = made(&["ssl.keystore.password=other"]).unwrap_err().to_string();
        assert!(wrong.ends_with(
            "broker.jks cannot be used: the password is wrong, or the store is corrupt"
        ));
        assert!(made(&[]).unwrap_err().to_string().ends_with("it needs a password"));
    }
}

#[test]
fn a_certificate_that_was_changed_gives_no_other_name() {
    let ca = Authority::new("ca");
    let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
    let (trusted, alice) = (der(&ca.pem), der(&ca.person("alice").certificate));
    let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(1_800_000_000));
    let name = |shown: Vec<u8>| examine(vec![trusted.clone()], &[shown.into()], now);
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
