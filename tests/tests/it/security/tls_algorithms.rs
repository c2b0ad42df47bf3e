//! Less common TLS clients and keys, tested with OpenSSL: secure ones are accepted, and for obsolete ones the log
//! names the reason.

use std::process::Command;

use tempfile::TempDir;
use tests::barnabas::{Barnabas, Node};
use tests::ports::free_port;
use tests::tool::{ToolOutput, output_of};

/// Creates `trusted.pem` with the CAs, and `NAME.pem` with a key and a certificate for each `issue NAME KEY CA`.
const CERTIFICATES: &str = r#"
cat >extensions <<END
[plain]
subjectAltName=DNS:localhost,DNS:kafka.1
[policies]
certificatePolicies=critical,1.2.3.4
[qualified]
certificatePolicies=critical,@statement
[statement]
policyIdentifier=1.2.3.4
CPS=http://example.com/cps
[no_policy]
2.5.29.32=critical,DER:3000
[constrained]
certificatePolicies=critical,1.2.3.4
policyConstraints=requireExplicitPolicy:0
[unknown]
certificatePolicies=critical,1.2.3.4
1.2.3.5=critical,ASN1:NULL
END
key() { name=$1; shift; openssl genpkey -out $name.key -algorithm "$@"; }
ca() { openssl req -x509 -key $1.key -subj /CN=$1-ca | tee $1.ca >>trusted.pem; }
issue() {
    name=$1 key=$2 ca=$3; shift 3
    openssl req -new -key $key.key -subj /CN=$name -out request
    openssl x509 -req -in request -CA $ca.ca -CAkey $ca.key -CAcreateserial -out certificate "$@"
    cat $key.key certificate >$name.pem
}
v3='-extfile extensions -extensions'
key rsa RSA
key rsa1024 RSA -pkeyopt rsa_keygen_bits:1024
key pss RSA-PSS
key pss384 RSA-PSS -pkeyopt rsa_pss_keygen_md:sha384 -pkeyopt rsa_pss_keygen_mgf1_md:sha384 \
    -pkeyopt rsa_pss_keygen_saltlen:48
key p256 EC -pkeyopt ec_paramgen_curve:P-256
key p521 EC -pkeyopt ec_paramgen_curve:P-521
for name in rsa rsa1024 pss pss384 p521; do ca $name; done
for name in rsa rsa1024 pss pss384 p256 p521; do issue $name $name rsa $v3 plain; done
issue by-pss p256 pss $v3 plain -sigopt rsa_pss_saltlen:digest
issue by-pss384 p256 pss384 $v3 plain
issue long-salt p256 pss $v3 plain -sigopt rsa_pss_saltlen:max
issue by-rsa1024 p256 rsa1024 $v3 plain
issue sha1-by-rsa1024 p256 rsa1024 $v3 plain -sha1
issue no-policy p256 rsa $v3 no_policy
issue constrained p256 rsa $v3 constrained
issue md5 p256 rsa $v3 plain -md5
issue v1-by-p521 p256 p521 -sha512
issue policies p256 rsa $v3 policies
issue qualified p256 rsa $v3 qualified
issue unknown p256 rsa $v3 unknown
# An untrusted key signs in the name of a trusted CA.
key forger EC -pkeyopt ec_paramgen_curve:P-521
openssl req -x509 -key forger.key -subj /CN=p521-ca -out forger.ca
issue forged p256 forger $v3 policies -sha512
"#;

/// Sends ApiVersions on two connections, and prints whether the second one resumed the session of the first.
const CLIENT: &str = r#"
import socket, ssl, sys
options = dict(word.split("=", 1) for word in sys.argv[1:])
context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
context.set_ciphers(options.get("ciphers", "DEFAULT") + ":@SECLEVEL=0")
context.minimum_version = context.maximum_version = ssl.TLSVersion["TLSv" + options.get("tls", "1_3")]
context.load_verify_locations("rsa.ca")
if "cert" in options:
    context.load_cert_chain(options["cert"] + ".pem")
if "curve" in options:
    context.set_ecdh_curve(options["curve"])
session = None
for _ in range(2):
    plain = socket.create_connection(("127.0.0.1", int(options["port"])), timeout=120)
    with context.wrap_socket(plain, server_hostname=options.get("name", "localhost"), session=session) as tls:
        tls.sendall(bytes([0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0, 0]))
        assert tls.makefile("rb").read(8)[4:] == bytes([0, 0, 0, 7])
        session, resumed = tls.session, tls.session_reused
print("resumed" if resumed else "connected")
"#;

struct Setup {
    directory: TempDir,
}

/// A broker with one TLS listener.
struct Listener<'a> {
    setup: &'a Setup,
    broker: Barnabas,
    port: String,
    _node: Node,
}

impl Setup {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut shell = Command::new("sh");
        let _ = output_of(shell.args(["-exc", CERTIFICATES]).current_dir(&directory), "").ok();
        Self { directory }
    }

    fn node(&self, key: &str, client_auth: &str, port: &str) -> Node {
        let path = |name: &str| format!("{}/{name}.pem", self.directory.path().display());
        let node = Node::new();
        let listeners = format!("PLAINTEXT://{},SSL://127.0.0.1:{port}", node.bootstrap());
        node.with("listeners", &listeners)
            .with("ssl.keystore.location", &path(key))
            .with("ssl.truststore.location", &path("trusted"))
            .with("ssl.client.auth", client_auth)
    }

    fn start(&self, key: &str, client_auth: &str) -> Listener<'_> {
        let port = free_port().to_string();
        let node = self.node(key, client_auth, &port);
        Listener { setup: self, broker: node.start(), port, _node: node }
    }
}

impl Listener<'_> {
    /// Runs [`CLIENT`] with options such as `cert=pss tls=1_2`.
    fn connect(&self, options: &str) -> ToolOutput {
        let mut python = Command::new("python3");
        python.args(["-c", CLIENT, &format!("port={}", self.port)]);
        output_of(python.args(options.split_whitespace()).current_dir(&self.setup.directory), "")
    }

    /// Returns the options with which the client fails, each with its error.
    fn failures(&self, clients: &[&str]) -> Vec<String> {
        let results = clients.iter().map(|options| (options, self.connect(options)));
        let failed = results.filter(|(_, result)| !result.success);
        failed
            .map(|(options, result)| format!("{options}: {:?}", result.stderr.lines().last()))
            .collect()
    }
}

#[test]
#[ignore = "needs OpenSSL and Python; run ./test full"]
fn secure_clients_and_broker_keys_are_accepted() {
    let setup = Setup::new();
    let failures = setup.start("rsa", "required").failures(&[
        "cert=pss",
        "cert=pss384",
        "cert=by-pss",
        "cert=by-pss384",
        "cert=policies",
        "cert=p521",
        "cert=p521 tls=1_2",
        "cert=v1-by-p521",
        "cert=p256 curve=secp521r1",
        "cert=rsa curve=secp521r1 tls=1_2",
        // By default the broker sends OpenSSL a HelloRetryRequest. With a single curve it does not.
        "cert=p256 name=kafka.1",
        "cert=p256 name=kafka.1 curve=prime256v1",
        "cert=p256 name=kafka.1 tls=1_2",
    ]);
    assert!(failures.is_empty(), "{failures:#?}");

    for (key, options) in [
        ("pss", "name=kafka.1"),
        ("pss384", ""),
        ("p521", ""),
        ("p521", "name=kafka.1 curve=secp521r1 tls=1_2"),
    ] {
        assert_eq!(setup.start(key, "none").connect(options).ok(), "resumed\n", "{key} {options}");
    }
}

#[test]
#[ignore = "needs OpenSSL and Python; run ./test full"]
fn the_log_names_the_reason_for_rejecting_a_client() {
    let setup = Setup::new();
    let mut listener = setup.start("rsa", "required");
    for (options, reason) in [
        ("cert=rsa1024", "the peer's certificate has a 1024-bit RSA key"),
        ("cert=by-rsa1024", "a CA in the peer's certificate chain has a 1024-bit RSA key"),
        ("cert=md5", "is signed with md5WithRSAEncryption"),
        ("cert=long-salt", "rsa_pss_saltlen:digest"),
        ("cert=qualified", "critical certificate policies with qualifiers"),
        ("cert=unknown", "unsupported critical extension 1.2.3.5"),
        ("cert=pss tls=1_2", "RSA-PSS before TLS 1.3"),
        ("cert=rsa tls=1_2 ciphers=ECDHE-RSA-AES128-SHA256", "CBC cipher suites"),
        (
            "cert=rsa tls=1_2 ciphers=AES128-GCM-SHA256",
            "no key exchange in common. RSA key exchange",
        ),
        ("cert=rsa tls=1_1", "TLS 1.0 and 1.1 are not supported"),
    ] {
        assert!(!listener.connect(options).success, "{options}");
        let _ = listener.broker.process().wait_for_line(reason);
    }
    for options in ["cert=forged", "cert=sha1-by-rsa1024", "cert=no-policy", "cert=constrained"] {
        assert!(!listener.connect(options).success, "{options}");
    }
    assert!(listener.connect("cert=p256").success);

    let node = setup.node("rsa1024", "none", &free_port().to_string());
    let _ = node.launch().process().wait_for_line("the certificate has a 1024-bit RSA key");
}
