//! Reads keystores and truststores in PKCS#12, JKS, PEM or DER format, detected from their contents.
//!
//! File names and `ssl.keystore.type` are unreliable: since Java 9, keytool writes PKCS#12 even to `.jks` files, and
//! Java loads them as type JKS. As in Java, a CA that is present only as part of a key's chain is not trusted.

mod ber;
mod jks;
mod pem;
mod pkcs12;

use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::prelude::FromDer as _;
use x509_parser::prelude::X509Certificate;

pub(super) use self::pem::revocation_lists;
pub(super) use self::pkcs12::tlv;

/// The contents of a keystore or truststore.
#[derive(Debug, Default)]
pub(super) struct Store {
    pub(super) keys: Vec<KeyEntry>,
    /// All certificates in file order, including CAs.
    pub(super) certificates: Vec<CertificateDer<'static>>,
    /// The certificates that are trusted if this is a truststore.
    pub(super) trusted: Vec<CertificateDer<'static>>,
}

/// A private key of a store.
#[derive(Debug)]
pub(super) struct KeyEntry {
    pub(super) key: PrivateKeyDer<'static>,
    /// The certificates that were stored with the key. Its chain prefers them to the others in the store.
    pub(super) certificates: Vec<CertificateDer<'static>>,
}

/// The passwords of a store.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Passwords<'a> {
    pub(super) store: Option<&'a str>,
    /// The password of the private key. It defaults to the store password.
    pub(super) key: Option<&'a str>,
}

/// Whether a store is read as a keystore or as a truststore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StoreUsage {
    Identity,
    /// Private keys are skipped, so their passwords are not needed.
    Trust,
}

/// The reason why a store cannot be read. The message includes the fix.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum StoreError {
    #[error("it is empty")]
    Empty,
    #[error("its format is not PKCS#12, JKS or PEM")]
    Unknown,
    #[error(
        "JCEKS is not supported; convert it to PKCS#12 with keytool -importkeystore -srckeystore \
         FILE -srcstoretype JCEKS -destkeystore NEW -deststoretype PKCS12"
    )]
    Jceks,
    #[error("it needs a password")]
    NoPassword,
    #[error("the password is wrong, or the store is corrupt")]
    WrongPassword,
    #[error("its private key needs a password (ssl.key.password)")]
    NoKeyPassword,
    #[error("the password of its private key is wrong (ssl.key.password)")]
    WrongKeyPassword,
    #[error(
        "its private key uses legacy OpenSSL encryption; convert it to PKCS#8 with openssl pkcs8 \
         -topk8 -in FILE -out NEW"
    )]
    OldEncryption,
    #[error("expected certificate revocation lists in PEM format, or one list in DER format")]
    NoRevocationList,
    #[error(
        "it has a revocation list that is a delta, is indirect, covers only some reasons or has an unknown \
         critical extension; use the complete list of each CA"
    )]
    PartialRevocationList,
    #[error("it is corrupt: {0}")]
    Corrupt(String),
}

impl Store {
    /// Reads a store from its bytes.
    pub(super) fn read(
        bytes: &[u8],
        passwords: Passwords<'_>,
        purpose: StoreUsage,
    ) -> Result<Self, StoreError> {
        match bytes {
            _ if bytes.trim_ascii().is_empty() => Err(StoreError::Empty),
            [0xfe, 0xed, 0xfe, 0xed, ..] => jks::read(bytes, passwords, purpose),
            [0xce, 0xce, 0xce, 0xce, ..] => Err(StoreError::Jceks),
            [0x30, ..] if X509Certificate::from_der(bytes).is_ok() => {
                Ok(Self::from_certificates(vec![bytes.to_vec().into()]))
            }
            [0x30, ..] => pkcs12::read(bytes, passwords),
            _ => {
                let text = pem::text_of(bytes).ok_or(StoreError::Unknown)?;
                pem::read(&text, passwords.key.or(passwords.store), purpose)
            }
        }
    }

    fn from_certificates(certificates: Vec<CertificateDer<'static>>) -> Self {
        Self { keys: Vec::new(), trusted: certificates.clone(), certificates }
    }
}

#[cfg(test)]
mod tests;
