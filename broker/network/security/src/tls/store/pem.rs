//! Reads PEM. Line breaks may be real, replaced by spaces, or written as a backslash and `n`, as in properties and
//! environment variables. Surrounding text is ignored. Keys may be PKCS#8, PKCS#1 or SEC1.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use node_common::text_file::Text;
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::{KeyEntry, Store, StoreError, StoreUsage, pkcs12};

const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";

/// One `BEGIN ... END` block.
struct Block<'a> {
    label: &'a str,
    body: &'a str,
}

/// Returns the text of a file, or `None` if it is not PEM.
pub(super) fn text_of(bytes: &[u8]) -> Option<String> {
    Some(Text::read(bytes).ok()?.to_utf8_lossy().into_owned()).filter(|text| text.contains(BEGIN))
}

/// Reads all keys and certificates in `text`.
pub(super) fn read(
    text: &str,
    password: Option<&str>,
    purpose: StoreUsage,
) -> Result<Store, StoreError> {
    let mut keys = Vec::new();
    let mut certificates = Vec::new();
    for block in blocks(text)? {
        match block.label {
            "CERTIFICATE" | "X509 CERTIFICATE" => {
                certificates.push(CertificateDer::from(block.decode()?));
            }
            _ if purpose == StoreUsage::Trust => {}
            "PRIVATE KEY" => keys.push(PrivateKeyDer::Pkcs8(block.decode()?.into())),
            "RSA PRIVATE KEY" => keys.push(PrivateKeyDer::Pkcs1(block.decode()?.into())),
            "EC PRIVATE KEY" => keys.push(PrivateKeyDer::Sec1(block.decode()?.into())),
            "ENCRYPTED PRIVATE KEY" => {
                keys.push(PrivateKeyDer::Pkcs8(decrypt(&block.decode()?, password)?));
            }
            _ => {}
        }
    }
    let keys = keys.into_iter().map(|key| KeyEntry { key, certificates: Vec::new() }).collect();
    Ok(Store { keys, ..Store::from_certificates(certificates) })
}

/// Returns the certificate revocation lists of a PEM file, or the whole file if it is not PEM.
pub(in crate::tls) fn revocation_lists(bytes: &[u8]) -> Result<Vec<Vec<u8>>, StoreError> {
    let Some(text) = text_of(bytes) else { return Ok(vec![bytes.to_vec()]) };
    let blocks = blocks(&text)?;
    blocks.iter().filter(|block| block.label == "X509 CRL").map(Block::decode).collect()
}

fn blocks(text: &str) -> Result<Vec<Block<'_>>, StoreError> {
    let mut blocks = Vec::new();
    let mut rest = text;
    while let Some((_, block)) = rest.split_once(BEGIN) {
        let end_is_missing = |label: &str| {
            let reason = format!("the line -----END {label}----- is missing");
            StoreError::Corrupt(reason)
        };
        let (label, body) = block.split_once(DASHES).ok_or_else(|| end_is_missing("..."))?;
        let end = format!("-----END {label}-----");
        let (body, after) = body.split_once(&end).ok_or_else(|| end_is_missing(label))?;
        blocks.push(Block { label, body });
        rest = after;
    }
    Ok(blocks)
}

impl Block<'_> {
    fn decode(&self) -> Result<Vec<u8>, StoreError> {
        // A colon is not base64. It appears only in the headers of legacy OpenSSL encryption.
        if self.body.contains(':') {
            return Err(StoreError::OldEncryption);
        }
        let body = self.body.replace("\\n", "").replace("\\r", "");
        let digits: String = body.split_whitespace().collect();
        let decoded = STANDARD.decode(digits);
        decoded.map_err(|error| StoreError::Corrupt(format!("its {}: {error}", self.label)))
    }
}

/// Decrypts a PKCS#8 key with PBES2 or an older PBE scheme. Kafka's documentation recommends `-v1 PBE-SHA1-3DES`,
/// because Java long supported nothing newer.
fn decrypt(der: &[u8], password: Option<&str>) -> Result<PrivatePkcs8KeyDer<'static>, StoreError> {
    let password = password.ok_or(StoreError::NoKeyPassword)?;
    let Ok(encrypted) = EncryptedPrivateKeyInfoRef::try_from(der) else {
        return pkcs12::decrypt_key(der, password);
    };
    match encrypted.decrypt(password) {
        Ok(key) => Ok(key.as_bytes().to_vec().into()),
        Err(_) if encrypted.encryption_algorithm.pbes2().is_none() => {
            Err(StoreError::OldEncryption)
        }
        Err(_) => Err(StoreError::WrongKeyPassword),
    }
}
