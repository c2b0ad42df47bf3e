//! Fuzz harness for the validation of client certificate chains: a leaf, an intermediate CA and a trusted root.
//!
//! The first byte of an input selects the part that the rest replaces. A mutated certificate has an invalid signature,
//! so two forms hold a `TBSCertificate` (RFC 5280), and the harness signs it. Fixed keys keep a saved corpus valid.

use std::sync::LazyLock;
use std::time::Duration;

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use broker_security::tls::verify_client_chain;
use rustls_pki_types::{CertificateDer, UnixTime};

const LEAF: u8 = 0;
const UNSIGNED_LEAF: u8 = 1;
const UNSIGNED_INTERMEDIATE: u8 = 2;

const SEQUENCE: u8 = 0x30;
const ED25519: &[u8] = b"\x30\x05\x06\x03\x2b\x65\x70";

/// The root, the intermediate and the leaf.
static CHAIN: LazyLock<[CertificateDer<'static>; 3]> = LazyLock::new(|| {
    [
        sign(&unsigned("root", "root", &[ca()]), "root"),
        sign(&unsigned("intermediate", "root", &[ca()]), "root"),
        sign(&unsigned("client", "intermediate", &[client_auth()]), "intermediate"),
    ]
});

/// Encodes one DER value of less than 64 KiB.
fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let head = match u16::try_from(content.len()).unwrap_or(u16::MAX).to_be_bytes() {
        [0, low] if low < 0x80 => vec![tag, low],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [head, content].concat()
}

fn key(owner: &str) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[owner.as_bytes()[0]; 32]).unwrap()
}

/// Encodes a distinguished name that has several string types and a multi-valued component.
fn name(common_name: &str) -> Vec<u8> {
    let attribute =
        |id, tag, value: &[u8]| der(SEQUENCE, &[&[6, 3, 0x55, 4, id], &der(tag, &[value])]);
    let organization = [attribute(10, 0x1e, b"\0O"), attribute(11, 0x14, b" a+b")].concat();
    let common_name = attribute(3, 0x0c, common_name.as_bytes());
    der(SEQUENCE, &[&der(0x31, &[&organization]), &der(0x31, &[&common_name])])
}

/// Encodes the critical extension 2.5.29.`id`.
fn extension(id: u8, value: &[u8]) -> Vec<u8> {
    der(SEQUENCE, &[&[6, 3, 0x55, 0x1d, id], b"\x01\x01\xff", &der(4, &[value])])
}

fn ca() -> Vec<u8> {
    extension(19, b"\x30\x06\x01\x01\xff\x02\x01\x01")
}

fn client_auth() -> Vec<u8> {
    extension(37, b"\x30\x0a\x06\x08\x2b\x06\x01\x05\x05\x07\x03\x02")
}

/// Encodes a `TBSCertificate`. It has version 1 if there are no extensions.
fn unsigned(subject: &str, issuer: &str, extensions: &[Vec<u8>]) -> Vec<u8> {
    let validity = der(SEQUENCE, &[b"\x17\x0d200101000000Z", b"\x18\x0f20600101000000Z"]);
    let public_key =
        der(SEQUENCE, &[ED25519, &der(3, &[&[0], key(subject).public_key().as_ref()])]);
    let fields =
        [b"\x02\x01\x01", ED25519, &name(issuer), &validity, &name(subject), &public_key].concat();
    if extensions.is_empty() {
        return der(SEQUENCE, &[&fields]);
    }
    let extensions = der(0xa3, &[&der(SEQUENCE, &[&extensions.concat()])]);
    der(SEQUENCE, &[b"\xa0\x03\x02\x01\x02", &fields, &extensions])
}

fn sign(unsigned: &[u8], issuer: &str) -> CertificateDer<'static> {
    let signature = der(3, &[&[0], key(issuer).sign(unsigned).as_ref()]);
    der(SEQUENCE, &[unsigned, ED25519, &signature]).into()
}

/// Returns certificates that webpki accepts, and certificates of the legacy forms that only Java accepts.
pub(super) fn seeds() -> Vec<Vec<u8>> {
    let key_usage = || extension(15, b"\x03\x02\x02\x84");
    let alternative_names = extension(17, b"\x30\x0f\x82\x07a.b.org\x87\x04\x7f\0\0\x01");
    let name_constraints = extension(30, b"\x30\x0b\xa1\x09\x30\x07\x82\x05b.org");
    let policies = || extension(32, b"\x30\x08\x30\x06\x06\x04\x55\x1d\x20\0");
    let leaf = |extensions: &[Vec<u8>]| {
        [vec![UNSIGNED_LEAF], unsigned("client", "intermediate", extensions)].concat()
    };
    let intermediate = |extensions: &[Vec<u8>]| {
        [vec![UNSIGNED_INTERMEDIATE], unsigned("intermediate", "root", extensions)].concat()
    };
    vec![
        [&[LEAF], &CHAIN[2][..]].concat(),
        leaf(&[client_auth(), key_usage(), alternative_names]),
        leaf(&[]),
        leaf(&[ca(), policies()]),
        intermediate(&[ca(), key_usage(), name_constraints]),
        intermediate(&[ca(), policies()]),
    ]
}

/// Validates one chain and returns whether it was accepted. Panics if a forged leaf changes the client's name.
pub(super) fn run(input: &[u8]) -> bool {
    let [selector, rest @ ..] = input else { return false };
    let [root, intermediate, leaf] = CHAIN.clone();
    let chain = match selector % 3 {
        LEAF => [rest.to_vec().into(), intermediate],
        UNSIGNED_LEAF => [sign(rest, "intermediate"), intermediate],
        _ => [leaf, sign(rest, "root")],
    };
    let now = UnixTime::since_unix_epoch(Duration::from_secs(1_800_000_000));
    let Some(name) = verify_client_chain(vec![root], &chain, now) else { return false };
    // The CA certificates are valid leaves too, for a client that has their keys.
    let is_ca = CHAIN[..2].contains(&chain[0]);
    assert!(selector % 3 == UNSIGNED_LEAF || is_ca || name.starts_with("CN=client,"), "{name}");
    true
}
