//! RSA-PSS keys (RFC 4055): RSA keys whose certificate allows only PSS signatures.
//!
//! rustls makes and verifies PSS signatures, but only with ordinary RSA keys. The computation is the same for both
//! kinds of key, so this module only adds the identifiers. rustls negotiates them in TLS 1.3 only.

use std::sync::Arc;

use aws_lc_rs::signature::{self, RsaParameters, UnparsedPublicKey};
use pkcs8::PrivateKeyInfoRef;
use rustls::sign::{Signer, SigningKey};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};
use rustls_pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
};
use x509_parser::x509::SubjectPublicKeyInfo;

use super::provider::key_algorithm;
use super::store::tlv;

/// The object identifier `id-RSASSA-PSS`, 1.2.840.113549.1.1.10.
pub(super) const OID: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x0a];
/// The object identifier `id-mgf1`, 1.2.840.113549.1.1.8.
const MGF1_OID: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x08];
/// The common prefix of the object identifiers of SHA-2, 2.16.840.1.101.3.4.2.
const SHA2_OID_PREFIX: &[u8] = &[0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x02];

const INTEGER: u8 = 0x02;
const OBJECT_IDENTIFIER: u8 = 0x06;
const SEQUENCE: u8 = 0x30;
const NULL: &[u8] = &[0x05, 0x00];

/// PSS with one hash function for both the message and the mask, and a salt as long as the hash.
#[derive(Debug)]
pub(super) struct Scheme {
    /// The TLS signature scheme for RSA-PSS keys, `rsa_pss_pss_*` (RFC 8446, section 4.2.3).
    pub(super) pss: SignatureScheme,
    /// The equivalent scheme for ordinary RSA keys, `rsa_pss_rsae_*`.
    rsae: SignatureScheme,
    hash_oid_suffix: u8,
    hash_bytes: u8,
    parameters: &'static RsaParameters,
}

/// The schemes with SHA-256, SHA-384 and SHA-512.
pub(super) static SCHEMES: [Scheme; 3] = [
    Scheme {
        pss: SignatureScheme::Unknown(0x0809),
        rsae: SignatureScheme::RSA_PSS_SHA256,
        hash_oid_suffix: 1,
        hash_bytes: 32,
        parameters: &signature::RSA_PSS_2048_8192_SHA256,
    },
    Scheme {
        pss: SignatureScheme::Unknown(0x080a),
        rsae: SignatureScheme::RSA_PSS_SHA384,
        hash_oid_suffix: 2,
        hash_bytes: 48,
        parameters: &signature::RSA_PSS_2048_8192_SHA384,
    },
    Scheme {
        pss: SignatureScheme::Unknown(0x080b),
        rsae: SignatureScheme::RSA_PSS_SHA512,
        hash_oid_suffix: 3,
        hash_bytes: 64,
        parameters: &signature::RSA_PSS_2048_8192_SHA512,
    },
];

impl Scheme {
    /// Returns a verification algorithm for each encoding of the key and the signature. It leaks them, because
    /// rustls requires static references; call it once.
    pub(super) fn algorithms(&self) -> Vec<&'static dyn SignatureVerificationAlgorithm> {
        let leak = |der: Vec<u8>| AlgorithmIdentifier::from_slice(der.leak());
        let signatures = self.signature_identifiers().map(leak);
        let mut algorithms: Vec<&'static dyn SignatureVerificationAlgorithm> = Vec::new();
        for key in self.key_identifiers().map(leak) {
            for signature in signatures {
                let verifier = Verifier { key, signature, parameters: self.parameters };
                let verifier: &'static Verifier = Box::leak(Box::new(verifier));
                algorithms.push(verifier);
            }
        }
        algorithms
    }

    /// A key may use this scheme if it has no parameters, or exactly those of the scheme.
    fn key_identifiers(&self) -> [Vec<u8>; 3] {
        let [with_null, without_null] = self.signature_identifiers();
        [tlv(OBJECT_IDENTIFIER, &[OID]), with_null, without_null]
    }

    /// A hash function is encoded with or without NULL parameters, and both are valid (RFC 4055, section 2.1).
    fn signature_identifiers(&self) -> [Vec<u8>; 2] {
        [self.identifier(NULL), self.identifier(&[])]
    }

    /// Encodes `id-RSASSA-PSS` followed by `RSASSA-PSS-params`.
    fn identifier(&self, hash_parameters: &[u8]) -> Vec<u8> {
        let hash_oid = tlv(OBJECT_IDENTIFIER, &[SHA2_OID_PREFIX, &[self.hash_oid_suffix]]);
        let hash = tlv(SEQUENCE, &[&hash_oid, hash_parameters]);
        let mask = tlv(SEQUENCE, &[&tlv(OBJECT_IDENTIFIER, &[MGF1_OID]), &hash]);
        let salt = tlv(INTEGER, &[&[self.hash_bytes]]);
        let fields = [tlv(0xa0, &[&hash]), tlv(0xa1, &[&mask]), tlv(0xa2, &[&salt])].concat();
        [tlv(OBJECT_IDENTIFIER, &[OID]), tlv(SEQUENCE, &[&fields])].concat()
    }
}

#[derive(Debug)]
struct Verifier {
    key: AlgorithmIdentifier,
    signature: AlgorithmIdentifier,
    parameters: &'static RsaParameters,
}

impl SignatureVerificationAlgorithm for Verifier {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let public_key = UnparsedPublicKey::new(self.parameters, public_key);
        public_key.verify(message, signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.key
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.signature
    }
}

/// Converts an RSA-PSS private key to an ordinary RSA key, which rustls can load. Other keys are returned unchanged.
pub(super) fn loadable(key: PrivateKeyDer<'static>) -> PrivateKeyDer<'static> {
    let rsa_key = PrivateKeyInfoRef::try_from(key.secret_der())
        .ok()
        .filter(|info| info.algorithm.oid.as_bytes() == OID)
        .map(|info| info.private_key.as_bytes().to_vec());
    rsa_key.map_or(key, |der| PrivateKeyDer::Pkcs1(der.into()))
}

/// Restricts `key` to the schemes that its certificate allows, if `certified` is an RSA-PSS key.
pub(super) fn restrict(
    key: Arc<dyn SigningKey>,
    certified: &SubjectPublicKeyInfo<'_>,
) -> Arc<dyn SigningKey> {
    if certified.algorithm.algorithm.as_bytes() != OID {
        return key;
    }
    let algorithm = key_algorithm(certified);
    let is_allowed = |scheme: &&Scheme| {
        scheme.key_identifiers().iter().any(|identifier| Some(identifier.as_slice()) == algorithm)
    };
    Arc::new(PssKey { rsa: key, schemes: SCHEMES.iter().filter(is_allowed).collect() })
}

#[derive(Debug)]
struct PssKey {
    rsa: Arc<dyn SigningKey>,
    schemes: Vec<&'static Scheme>,
}

#[derive(Debug)]
struct PssSigner {
    rsa: Box<dyn Signer>,
    scheme: SignatureScheme,
}

impl SigningKey for PssKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let scheme = self.schemes.iter().find(|scheme| offered.contains(&scheme.pss))?;
        let rsa = self.rsa.choose_scheme(&[scheme.rsae])?;
        Some(Box::new(PssSigner { rsa, scheme: scheme.pss }))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

impl Signer for PssSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        self.rsa.sign(message)
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}
