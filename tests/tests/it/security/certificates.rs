//! Keys and certificates in all common formats, created with the usual tools, and their rotation.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use protocol_codec::messages::metadata;
use tests::barnabas::Node;
use tests::client::{Client, call_once_as};
use tests::cluster::{NODES, wait_until};
use tests::configs::{self, BROKER};
use tests::ports::free_port;
use tests::secured::{Access, Secured, TestCa};
use tests::tool::{kcat, output_of, run_kcat};

/// Creates a CA, certificates as common tutorials do, and keystores. The password is `secret`.
const RECIPES: &str = r#"
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=ca -keyout ca.key -out ca.pem
openssl req -newkey rsa:2048 -nodes -subj /CN=localhost -keyout rsa.key -out rsa.csr
echo subjectAltName=DNS:localhost > names
openssl x509 -req -in rsa.csr -CA ca.pem -CAkey ca.key -CAcreateserial -extfile names -out rsa.crt

openssl x509 -req -in rsa.csr -CA ca.pem -CAkey ca.key -CAcreateserial -out old.crt
cat rsa.key old.crt > v1.pem

openssl req -x509 -key rsa.key -subj /CN=localhost -out alone.crt
cat rsa.key alone.crt > alone.pem

openssl ecparam -name prime256v1 -genkey -noout -out ec.key
openssl req -new -key ec.key -subj /CN=localhost -out ec.csr
openssl x509 -req -in ec.csr -CA ca.pem -CAkey ca.key -CAcreateserial -extfile names -out ec.crt
cat ec.key ec.crt > sec1.pem

openssl rsa -in rsa.key -traditional -out pkcs1.key
cat pkcs1.key rsa.crt > pkcs1.pem
openssl pkcs8 -topk8 -in rsa.key -passout pass:secret -out pkcs8.key
cat pkcs8.key rsa.crt > pkcs8.pem
openssl pkcs8 -topk8 -v1 PBE-SHA1-3DES -in rsa.key -passout pass:secret -out kafkas.key
cat kafkas.key rsa.crt > kafkas.pem

openssl pkcs12 -export -inkey rsa.key -in rsa.crt -passout pass:secret -out openssl.p12
openssl pkcs12 -export -legacy -inkey rsa.key -in rsa.crt -passout pass:secret -out legacy.p12
keytool -importkeystore -srckeystore openssl.p12 -srcstorepass secret -destkeystore today.jks -deststorepass secret
keytool -importkeystore -srckeystore openssl.p12 -srcstorepass secret -destkeystore old.jks -deststoretype JKS \
    -deststorepass secret -destkeypass another
keytool -importcert -noprompt -alias ca -file ca.pem -keystore trust.jks -storetype JKS -storepass secret
"#;

/// Each listener with its keystore and extra configs. `V1` requires a client certificate and gets an X.509 v1 one.
const KEYSTORES: [(&str, &str, &str); 10] = [
    ("V1", "v1.pem", "client.auth=required"),
    ("ALONE", "alone.pem", ""),
    ("SEC1", "sec1.pem", ""),
    ("PKCS1", "pkcs1.pem", ""),
    ("PKCS8", "pkcs8.pem", "key.password=secret"),
    ("KAFKAS", "kafkas.pem", "key.password=secret"),
    ("OPENSSL", "openssl.p12", "keystore.password=secret"),
    ("LEGACY", "legacy.p12", "keystore.password=secret"),
    ("TODAY", "today.jks", "keystore.password=secret"),
    ("OLD", "old.jks", "keystore.password=secret key.password=another"),
];

/// Returns a node with one listener per keystore, plus a plaintext inter-broker listener.
fn node(directory: &Path) -> (Node, Vec<String>) {
    let node = Node::new();
    let mut listeners = vec![format!("PLAINTEXT://{}", node.bootstrap())];
    let mut protocols = vec!["PLAINTEXT:PLAINTEXT".to_owned()];
    let mut addresses = Vec::new();
    let mut node = node;
    for (name, keystore, extra) in KEYSTORES {
        let address = format!("localhost:{}", free_port());
        listeners.push(format!("{name}://{address}"));
        protocols.push(format!("{name}:SSL"));
        addresses.push(address);
        let prefix = format!("listener.name.{}.ssl", name.to_lowercase());
        let keystore = directory.join(keystore).display().to_string();
        node = node.with(&format!("{prefix}.keystore.location"), &keystore);
        for (key, value) in extra.split_whitespace().filter_map(|pair| pair.split_once('=')) {
            node = node.with(&format!("{prefix}.{key}"), value);
        }
    }
    let node = node
        .with("listeners", &listeners.join(","))
        .with("listener.security.protocol.map", &protocols.join(","))
        .with("inter.broker.listener.name", "PLAINTEXT")
        .with("ssl.truststore.type", "PKCS12")
        .with("ssl.truststore.location", &directory.join("trust.jks").display().to_string())
        .with("ssl.truststore.password", "secret");
    (node, addresses)
}

#[test]
#[ignore = "needs kcat and OpenSSL; run ./test full"]
fn serves_with_every_keystore_format() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let mut recipes = Command::new("sh");
    let _ = output_of(recipes.args(["-exc", RECIPES]).current_dir(path), "").ok();
    let (node, addresses) = node(path);
    let _running = node.start();
    for ((name, ..), address) in KEYSTORES.iter().zip(&addresses) {
        let ca = if *name == "ALONE" { "alone.crt" } else { "ca.pem" };
        let ca = path.join(ca);
        let own = path.join("v1.pem");
        let args = format!(
            "-X security.protocol=ssl -X ssl.ca.location={} -X ssl.certificate.location={own} \
             -X ssl.key.location={own} -L",
            ca.display(),
            own = own.display()
        );
        let listed = run_kcat(address, &format!("-m 50 {args}"), "");
        assert!(listed.success, "{name}: {}", listed.stderr);
    }
}

/// A directory laid out like a Kubernetes secret volume, where an update swaps the `..data` symlink.
struct SecretVolume<'a>(&'a Path);

impl SecretVolume<'_> {
    fn put(&self, version: &str, pem: &Path) -> PathBuf {
        let keystore = self.0.join("node.pem");
        let data = self.0.join("..data");
        fs::create_dir(self.0.join(version)).unwrap();
        fs::copy(pem, self.0.join(version).join("node.pem")).unwrap();
        if !data.exists() {
            symlink("..data/node.pem", &keystore).unwrap();
        }
        let next = self.0.join("..next");
        symlink(version, &next).unwrap();
        fs::rename(next, data).unwrap();
        keystore
    }
}

/// Returns the certificate that a listener currently presents.
pub(super) fn served_certificate(address: &str) -> String {
    let mut openssl = Command::new("openssl");
    let output = output_of(openssl.args(["s_client", "-connect", address]), "").stdout;
    let (_, certificate) = output.split_once("-----BEGIN").expect(&output);
    certificate.split_once("-----END").unwrap().0.to_owned()
}

/// Sets the flag when it is dropped, including during a panic.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
#[ignore = "needs Java and OpenSSL; run ./test full"]
fn certificates_are_renewed_under_load_without_a_failed_request() {
    let directory = tempfile::tempdir().unwrap();
    let volume = SecretVolume(directory.path());
    let secured = Secured::new("SSL");
    let pem = secured.authority().certificate("node").pem();
    let keystore = volume.put("1", &pem);
    let broker =
        secured.node().with("ssl.keystore.location", &keystore.display().to_string()).start();
    let address = broker.bootstrap();
    let admin = secured.admin();
    let request = metadata::Request::default();
    let renewed = AtomicBool::new(false);
    let keep_requesting = |mut client: Client| {
        while !renewed.load(Ordering::Relaxed) {
            assert_eq!(client.call(12, &request).brokers.len(), 1);
        }
    };
    let keep_connecting = || {
        while !renewed.load(Ordering::Relaxed) {
            assert_eq!(Client::connect_as(&admin, &address).call(12, &request).brokers.len(), 1);
        }
    };
    std::thread::scope(|scope| {
        let _guard = SetOnDrop(&renewed);
        scope.spawn(|| keep_requesting(Client::connect_as(&admin, &address)));
        scope.spawn(keep_connecting);
        let before = served_certificate(&address);
        volume.put("2", &secured.authority().issue("node").pem());
        wait_until("the new certificate is served", || {
            (served_certificate(&address) != before).then_some(())
        });
    });

    // A config change applies immediately, unless the new keystore is invalid.
    let alter = |keystore: &Path| {
        let args = format!(
            "--alter --entity-type brokers --entity-name 1 \
             --add-config listener.name.ssl.ssl.keystore.location={}",
            keystore.display()
        );
        admin.run("kafka-configs", &address, &args)
    };
    let before = served_certificate(&address);
    let rejected = alter(Path::new("/not/there")).failed();
    assert!(
        rejected.contains("SSLFactory failed: listener SSL: cannot read /not/there"),
        "{rejected}"
    );
    assert_eq!(served_certificate(&address), before);
    let _ = alter(&secured.authority().issue("node").pem()).ok();
    assert_ne!(served_certificate(&address), before);
    broker.stop();
}

#[test]
fn a_running_listener_can_start_to_require_client_certificates() {
    let secured = Secured::new("SSL").with("ssl.client.auth", "requested");
    let broker = secured.node().start();
    let mut anonymous = secured.access("alice");
    anonymous.certificate = None;
    let can_connect = |access: &Access| {
        call_once_as(Some(access), &broker.bootstrap(), 12, &metadata::Request::default()).is_some()
    };
    assert!(can_connect(&anonymous));
    let mut admin = Client::connect_as(&secured.admin(), &broker.bootstrap());
    configs::set(&mut admin, (BROKER, "1"), &[("listener.name.ssl.ssl.client.auth", "required")]);
    assert!(!can_connect(&anonymous) && can_connect(&secured.access("alice")));
}

/// The rotation has three steps: trust both CAs, replace all certificates, and remove the old CA. Nodes use their
/// current files for connections to each other.
#[test]
#[ignore = "needs kcat and OpenSSL; run ./test full"]
fn cluster_rotates_its_ca_while_running() {
    let secured = Secured::new("SSL");
    let elsewhere = tempfile::tempdir().unwrap();
    let new = TestCa::new(elsewhere.path());
    let read = |path: PathBuf| fs::read_to_string(path).unwrap();
    let put = |name: &str, content: &str| {
        let path = secured.authority().pem().with_file_name(name);
        fs::write(path.with_extension("new"), content).unwrap();
        fs::rename(path.with_extension("new"), path).unwrap();
    };
    put("bob.pem", &read(new.issue("bob").pem()));
    let alice = secured.access("alice");
    let bob = secured.access("bob");
    let mut cluster = secured.cluster();
    cluster.start_all();
    let addresses = NODES.map(|id| cluster.bootstrap_of(id));
    let on_all = |description: &str, holds: &dyn Fn(&str) -> bool| {
        for address in &addresses {
            wait_until(description, || holds(address).then_some(()));
        }
    };
    let can_connect = |access: &Access, address: &str| {
        call_once_as(Some(access), address, 12, &metadata::Request::default()).is_some()
    };

    put("ca.pem", &(read(secured.authority().pem()) + &read(new.pem())));
    on_all("both CAs are trusted", &|address| can_connect(&bob, address));
    let before = served_certificate(&addresses[0]);
    put("admin.pem", &read(new.issue("admin").pem()));
    put("node.pem", &read(new.issue("node").pem()));
    on_all("the certificate from the new CA is served", &|address| {
        served_certificate(address) != before
    });
    put("ca.pem", &read(new.pem()));
    on_all("the old CA is no longer trusted", &|address| !can_connect(&alice, address));

    cluster.kill(NODES[2]);
    cluster.launch(NODES[2]);
    cluster.wait_until_serving(NODES[2]);
    let produce = format!("{}-P -t letters -X acks=all", bob.kcat());
    let _ = kcat(&cluster.bootstrap(), &produce, "one\n");
    let consume = format!("{}-C -t letters -o beginning -e -q", bob.kcat());
    assert_eq!(kcat(&cluster.bootstrap(), &consume, ""), "one\n");
    cluster.stop_together(&NODES);
}
