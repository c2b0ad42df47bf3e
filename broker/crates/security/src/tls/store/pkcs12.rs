//! Reads PKCS#12, as written by keytool since Java 9 and by `openssl pkcs12 -export`. Legacy RC2 and 3DES encryption is
//! supported.

use p12_keystore::error::Error;
use p12_keystore::{Pkcs12Archive, PrivateKeyBag};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::{Passwords, Store, StoreError};

pub(super) fn read(bytes: &[u8], passwords: Passwords<'_>) -> Result<Store, StoreError> {
    let password = passwords.store.or(passwords.key);
    let archive = Pkcs12Archive::from_pkcs12(bytes, password.unwrap_or_default());
    let archive = archive.map_err(|error| match error {
        _ if is_wrong_password(&error) && password.is_none() => StoreError::NoPassword,
        _ if is_wrong_password(&error) => StoreError::WrongPassword,
        error => StoreError::Corrupt(error.to_string()),
    })?;
    let der = |cert: &p12_keystore::Certificate| CertificateDer::from(cert.as_der().to_vec());
    // Java trusts the certificates that keytool marked as trusted and the certificate of a key, but not the rest of
    // that key's chain. OpenSSL sets no marks, so in a store without marks or keys all certificates are trusted.
    let is_marked = archive.certs.iter().any(|bag| bag.trusted) || !archive.keys.is_empty();
    let trusted = archive
        .certs
        .iter()
        .filter(|bag| !is_marked || bag.trusted || bag.local_key_id.is_some())
        .map(|bag| der(&bag.cert));
    Ok(Store {
        keys: archive.keys.iter().map(key).collect(),
        trusted: trusted.collect(),
        certificates: archive.certs.iter().map(|bag| der(&bag.cert)).collect(),
    })
}

fn key(bag: &PrivateKeyBag) -> PrivateKeyDer<'static> {
    PrivateKeyDer::Pkcs8(bag.key.as_der().to_vec().into())
}

/// Returns whether the error indicates a wrong password. Without a MAC, a wrong password shows up as a decryption
/// error.
fn is_wrong_password(error: &Error) -> bool {
    matches!(error, Error::MacError(_) | Error::Pkcs5Error(_) | Error::UnpadError)
}

/// Decrypts a single key from a PEM file by wrapping it in a PKCS#12 archive.
pub(super) fn decrypt_key(
    encrypted: &[u8],
    password: &str,
) -> Result<PrivatePkcs8KeyDer<'static>, StoreError> {
    let data = [0x06, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x07, 0x01];
    let key_bag = [0x06, 11, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x0c, 0x0a, 0x01, 0x02];
    let content = |content: &[u8]| {
        let octets = tlv(0xa0, &[&tlv(0x04, &[content])]);
        tlv(0x30, &[&data, &octets])
    };
    let bag = tlv(0x30, &[&key_bag, &tlv(0xa0, &[encrypted])]);
    let safe = tlv(0x30, &[&content(&tlv(0x30, &[&bag]))]);
    let version = [0x02, 1, 3];
    let archive = tlv(0x30, &[&version, &content(&safe)]);
    match Pkcs12Archive::from_pkcs12(&archive, password) {
        Ok(archive) => archive
            .keys
            .first()
            .map(|bag| bag.key.as_der().to_vec().into())
            .ok_or(StoreError::WrongKeyPassword),
        Err(Error::UnsupportedEncryptionScheme) => Err(StoreError::OldEncryption),
        Err(_) => Err(StoreError::WrongKeyPassword),
    }
}

/// Encodes a DER tag, length and value.
pub(in crate::tls) fn tlv(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let length = content.len().to_be_bytes();
    let length: Vec<u8> = length.into_iter().skip_while(|byte| *byte == 0).collect();
    let mut der = vec![tag];
    match (length.as_slice(), u8::try_from(length.len())) {
        ([], _) => der.push(0),
        ([short @ ..0x80], _) => der.push(*short),
        (_, count) => {
            der.extend(count.map(|count| 0x80 | count));
            der.extend(&length);
        }
    }
    der.extend(content);
    der
}
