//! Reads JKS, the default format of keytool before Java 9. The format no longer changes:
//!
//! | field | size in bytes |
//! |---|---|
//! | `feedfeed`, version (1 or 2), entry count | 4 each |
//! | per entry: tag (1 key, 2 certificate), alias, timestamp | 4, text, 8 |
//! | key entry: key, certificate count, certificates | bytes, 4, ... |
//! | certificate: type (version 2 only), DER | text, bytes |
//! | SHA-1 of the password, "Mighty Aphrodite" and all preceding bytes | 20 |
//!
//! `text` has a 2-byte length prefix and `bytes` a 4-byte one. All lengths are bounds-checked.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY};
use bytes::{Buf, TryGetError};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::asn1_rs::{FromDer as _, OctetString, Sequence};

use super::{KeyEntry, Passwords, Store, StoreError, StoreUsage};

const SHA1_BYTES: usize = 20;

pub(super) fn read(
    bytes: &[u8],
    passwords: Passwords<'_>,
    purpose: StoreUsage,
) -> Result<Store, StoreError> {
    let (content, checksum) = bytes.split_last_chunk::<SHA1_BYTES>().ok_or_else(truncated)?;
    // As in Java, a truststore can be opened without a password, which skips the integrity check.
    if let Some(password) = passwords.store {
        let computed = sha1(&[&utf16(password), b"Mighty Aphrodite", content]);
        verify_slices_are_equal(&computed, checksum).map_err(|_| StoreError::WrongPassword)?;
    }
    let mut reader = content;
    let _magic = reader.try_get_u32()?;
    let version = reader.try_get_u32()?;
    let entries = reader.try_get_u32()?;
    let mut store = Store::default();
    for _ in 0..entries {
        let tag = reader.try_get_u32()?;
        let _alias = read_text(&mut reader)?;
        let _created = reader.try_get_i64()?;
        match tag {
            1 => {
                let key = read_bytes(&mut reader)?;
                let mut chain = Vec::new();
                for _ in 0..reader.try_get_u32()? {
                    chain.push(read_certificate(&mut reader, version)?);
                }
                if purpose == StoreUsage::Identity {
                    let password = passwords.key.or(passwords.store);
                    let key = decrypt(key, password.ok_or(StoreError::NoPassword)?)?;
                    store.keys.push(KeyEntry { key, certificates: chain.clone() });
                }
                store.trusted.extend(chain.first().cloned());
                store.certificates.extend(chain);
            }
            2 => {
                let certificate = read_certificate(&mut reader, version)?;
                store.trusted.push(certificate.clone());
                store.certificates.push(certificate);
            }
            tag => return Err(StoreError::Corrupt(format!("it has an entry of type {tag}"))),
        }
    }
    Ok(store)
}

fn truncated() -> StoreError {
    StoreError::Corrupt("it is truncated".to_owned())
}

impl From<TryGetError> for StoreError {
    fn from(_: TryGetError) -> Self {
        truncated()
    }
}

fn read_bytes<'a>(reader: &mut &'a [u8]) -> Result<&'a [u8], StoreError> {
    let length = reader.try_get_u32()? as usize;
    reader.split_off(..length).ok_or_else(truncated)
}

fn read_text<'a>(reader: &mut &'a [u8]) -> Result<&'a [u8], StoreError> {
    let length = usize::from(reader.try_get_u16()?);
    reader.split_off(..length).ok_or_else(truncated)
}

fn read_certificate(
    reader: &mut &[u8],
    version: u32,
) -> Result<CertificateDer<'static>, StoreError> {
    if version != 1 {
        let _kind = read_text(reader)?;
    }
    Ok(read_bytes(reader)?.to_vec().into())
}

/// Decrypts Sun's proprietary key protection: a salt, the key XORed with a SHA-1 keystream seeded by the salt, and a
/// checksum of password and key.
fn decrypt(protected: &[u8], password: &str) -> Result<PrivateKeyDer<'static>, StoreError> {
    let wrong = || StoreError::WrongKeyPassword;
    let corrupt = |_| StoreError::Corrupt("its private key cannot be read".to_owned());
    let (_, info) = Sequence::from_der(protected).map_err(corrupt)?;
    let (encrypted, _scheme) = Sequence::from_der(&info.content).map_err(corrupt)?;
    let (_, encrypted) = OctetString::from_der(encrypted).map_err(corrupt)?;
    let (salt, rest) = encrypted.as_ref().split_first_chunk::<SHA1_BYTES>().ok_or_else(wrong)?;
    let (ciphertext, checksum) = rest.split_last_chunk::<SHA1_BYTES>().ok_or_else(wrong)?;
    let password = utf16(password);
    let mut key = Vec::with_capacity(ciphertext.len());
    let mut stream = *salt;
    for chunk in ciphertext.chunks(SHA1_BYTES) {
        stream = sha1(&[&password, &stream]);
        key.extend(chunk.iter().zip(stream).map(|(byte, mask)| byte ^ mask));
    }
    verify_slices_are_equal(&sha1(&[&password, &key]), checksum).map_err(|_| wrong())?;
    Ok(PrivateKeyDer::Pkcs8(key.into()))
}

fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

fn sha1(parts: &[&[u8]]) -> [u8; SHA1_BYTES] {
    let mut context = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    for part in parts {
        context.update(part);
    }
    let mut checksum = [0; SHA1_BYTES];
    checksum.copy_from_slice(context.finish().as_ref());
    checksum
}
