//! Reads PKCS#12 (RFC 7292), as written by keytool since Java 9, `openssl pkcs12 -export` and Bouncy Castle. Legacy RC2
//! and 3DES encryption is supported.

use p12_keystore::error::Error;
use p12_keystore::{Pkcs12Archive, PrivateKeyBag};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::ber::Element;
use super::{KeyEntry, Passwords, Store, StoreError};

/// The encoded version of an archive, and the encoded identifiers of two content types.
const VERSION: &[u8] = &[0x02, 1, 3];
const DATA: &[u8] = &[0x06, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x07, 0x01];
const SIGNED_DATA: &[u8] = &[0x06, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x07, 0x02];

pub(super) fn read(bytes: &[u8], passwords: Passwords<'_>) -> Result<Store, StoreError> {
    let password = passwords.store.or(passwords.key);
    let archive = decode(bytes, password.unwrap_or_default(), passwords.key);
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
        keys: archive.keys.iter().map(|bag| key_entry(bag, &archive)).collect(),
        trusted: trusted.collect(),
        certificates: archive.certs.iter().map(|bag| der(&bag.cert)).collect(),
    })
}

/// Decodes an archive. The library requires DER and a single password, so other archives are decoded in parts.
fn decode(
    bytes: &[u8],
    password: &str,
    key_password: Option<&str>,
) -> Result<Pkcs12Archive, Error> {
    let error = match Pkcs12Archive::from_pkcs12(bytes, password) {
        Err(error) if !matches!(error, Error::MacError(_)) => error,
        result => return result,
    };
    let Some((mac, parts)) = split(bytes) else { return Err(error) };
    match Pkcs12Archive::from_pkcs12(&mac, password) {
        // The library checks the content type after it has verified the MAC.
        Ok(_) | Err(Error::UnsupportedContentType) => {}
        // An empty password has two encodings, and its MAC authenticates nothing.
        Err(_) if password.is_empty() => {}
        Err(error) => return Err(error),
    }
    let mut archive = Pkcs12Archive::default();
    for part in parts {
        let decoded = match (Pkcs12Archive::from_pkcs12(&part, password), key_password) {
            (Err(_), Some(key_password)) => Pkcs12Archive::from_pkcs12(&part, key_password)?,
            (decoded, _) => decoded?,
        };
        archive.keys.extend(decoded.keys);
        archive.certs.extend(decoded.certs);
    }
    Ok(archive)
}

/// Splits a BER archive into DER archives: one that has the MAC and the bytes that it covers, and one for each safe.
fn split(bytes: &[u8]) -> Option<(Vec<u8>, Vec<Vec<u8>>)> {
    let archive = Element::parse(bytes)?;
    let safes = archive.children.get(1)?.children.get(1)?.octets();
    let mac = archive.children.get(2).map(Element::to_der).unwrap_or_default();
    let mut parts = Vec::new();
    for mut safe in Element::parse(&safes)?.children {
        let [content_type, content] = safe.children.as_mut_slice() else { return None };
        let der = if content_type.to_der() == DATA {
            content_info(DATA, &Element::parse(&content.octets())?.to_der())
        } else {
            // The path is EncryptedData, encryptedContentInfo, encryptedContent (RFC 5652, section 8).
            let info = content.children.first_mut()?.children.get_mut(1)?;
            info.children.get_mut(2)?.join_segments();
            safe.to_der()
        };
        parts.push(archive_of(&der));
    }
    Some((tlv(0x30, &[VERSION, &content_info(SIGNED_DATA, &safes), &mac]), parts))
}

fn content_info(content_type: &[u8], content: &[u8]) -> Vec<u8> {
    tlv(0x30, &[content_type, &tlv(0xa0, &[&tlv(0x04, &[content])])])
}

/// Returns an archive with one safe and no MAC.
fn archive_of(safe: &[u8]) -> Vec<u8> {
    tlv(0x30, &[VERSION, &content_info(DATA, &tlv(0x30, &[safe]))])
}

/// An ID links a key to its certificate. The issuers have no link, but keytool marks all other certificates as trusted.
fn key_entry(bag: &PrivateKeyBag, archive: &Pkcs12Archive) -> KeyEntry {
    let id: Option<&[u8]> = bag.local_key_id.as_ref().map(|id| id.as_ref());
    let leaf =
        archive.certs.iter().filter(|cert| id.is_some() && cert.local_key_id.as_deref() == id);
    let own = leaf.chain(archive.certs.iter().filter(|cert| !cert.trusted));
    KeyEntry {
        key: PrivateKeyDer::Pkcs8(bag.key.as_der().to_vec().into()),
        certificates: own.map(|cert| cert.cert.as_der().to_vec().into()).collect(),
    }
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
    let key_bag = [0x06, 11, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x0c, 0x0a, 0x01, 0x02];
    let bag = tlv(0x30, &[&key_bag, &tlv(0xa0, &[encrypted])]);
    let archive = archive_of(&content_info(DATA, &tlv(0x30, &[&bag])));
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
