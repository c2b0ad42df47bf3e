//! Keystores and truststores in all the forms in which people have them, told apart by their bytes.
//!
//! Names and types lie: keytool has written PKCS#12 since Java 9 into files called `.jks`, beside a
//! `ssl.keystore.type` of JKS, and Java loads them. What is trusted is what Java would trust: never an
//! authority that only lies beside a key because its chain was stored with it.

mod jks;
mod pem;
mod pkcs12;

use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::prelude::FromDer as _;
use x509_parser::prelude::X509Certificate;

pub(super) use self::pkcs12::tlv;

/// What a store holds.
#[derive(Debug, Default)]
pub(super) struct Store {
    pub(super) keys: Vec<PrivateKeyDer<'static>>,
    /// All certificates, in their order: those of the keys and those of authorities.
    pub(super) certificates: Vec<CertificateDer<'static>>,
    /// Those that count where this is a truststore.
    pub(super) trusted: Vec<CertificateDer<'static>>,
}

/// What opens a store.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Passwords<'a> {
    pub(super) store: Option<&'a str>,
    /// Of the private key; where none is given it is that of the store.
    pub(super) key: Option<&'a str>,
}

/// What a store is read for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Identity,
    /// Its keys are left alone: nobody has to know their passwords.
    Trust,
}

/// Why a store cannot be used, and what to do.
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
    #[error("it is corrupt: {0}")]
    Damaged(String),
}

impl Store {
    /// Reads a store from its bytes.
    pub(super) fn read(
        bytes: &[u8],
        passwords: Passwords<'_>,
        purpose: Purpose,
    ) -> Result<Self, StoreError> {
        match bytes {
            _ if bytes.trim_ascii().is_empty() => Err(StoreError::Empty),
            [0xfe, 0xed, 0xfe, 0xed, ..] => jks::read(bytes, passwords, purpose),
            [0xce, 0xce, 0xce, 0xce, ..] => Err(StoreError::Jceks),
            [0x30, ..] if X509Certificate::from_der(bytes).is_ok() => {
                Ok(Self::of_certificates(vec![bytes.to_vec().into()]))
            }
            [0x30, ..] => pkcs12::read(bytes, passwords),
            _ if pem::is_pem(bytes) => {
                let password = passwords.key.or(passwords.store);
                pem::read(&String::from_utf8_lossy(bytes), password, purpose)
            }
            _ => Err(StoreError::Unknown),
        }
    }

    fn of_certificates(certificates: Vec<CertificateDer<'static>>) -> Self {
        Self { keys: Vec::new(), trusted: certificates.clone(), certificates }
    }
}

#[cfg(test)]
mod tests;
