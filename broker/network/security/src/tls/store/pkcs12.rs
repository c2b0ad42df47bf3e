//! Reads PKCS#12 (RFC 7292), as written by keytool since Java 9, `openssl pkcs12 -export` and Bouncy Castle. Legacy RC2
//! and 3DES encryption is supported, and so is PBMAC1 (RFC 9579).

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use aws_lc_rs::{hmac, pbkdf2};
use p12_keystore::error::Error;
use p12_keystore::{Pkcs12Archive, PrivateKeyBag};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::ber::Element;
use super::{KeyEntry, Passwords, Store, StoreError};

/// The encoded version of an archive, and the encoded identifiers of two content types.
const VERSION: &[u8] = &[0x02, 1, 3];
const DATA: &[u8] = &[0x06, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x07, 0x01];
const SIGNED_DATA: &[u8] = &[0x06, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x07, 0x02];

/// The encoded identifiers of PBMAC1 and PBKDF2, and the start of those of the HMACs (RFC 8018, appendix C).
const PBMAC1: &[u8] = &[0x06, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x05, 0x0e];
const PBKDF2: &[u8] = &[0x06, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x05, 0x0c];
const HMAC_WITH: &[u8] = &[0x06, 8, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x02];

/// The library's limit for the other MACs.
const ITERATIONS_MAX: u32 = 1_000_000;

/// The file chooses the length of the MAC's key, and a short one could be guessed without the password.
const MAC_KEY_BYTES: RangeInclusive<u32> = 20..=128;

pub(super) fn read(bytes: &[u8], passwords: Passwords<'_>) -> Result<Store, StoreError> {
    let password = passwords.store.or(passwords.key);
    let archive = decode(bytes, password.unwrap_or_default(), passwords.key);
    let archive = archive.map_err(|error| match error {
        _ if is_wrong_password(&error) && password.is_none() => StoreError::NoPassword,
        _ if is_wrong_password(&error) => StoreError::WrongPassword,
        Error::UnsupportedMacAlgorithm => StoreError::Corrupt(
            "its MAC has unsupported parameters; export it again with openssl pkcs12 -export"
                .into(),
        ),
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
    let Some((mac, safes, parts)) = split(bytes) else { return Err(error) };
    match mac.map_or(Ok(()), |mac| verify_mac(&mac, &safes, password)) {
        Ok(()) => {}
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

fn verify_mac(mac: &Element, safes: &[u8], password: &str) -> Result<(), Error> {
    if child(mac, &[0, 0, 0]).is_some_and(|algorithm| algorithm.to_der() == PBMAC1) {
        let is_valid =
            is_valid_pbmac1(mac, safes, password).ok_or(Error::UnsupportedMacAlgorithm)?;
        return if is_valid { Ok(()) } else { Err(Error::MacError(Default::default())) };
    }
    let archive = tlv(0x30, &[VERSION, &content_info(SIGNED_DATA, safes), &mac.to_der()]);
    match Pkcs12Archive::from_pkcs12(&archive, password) {
        // The library checks the content type after it has verified the MAC.
        Ok(_) | Err(Error::UnsupportedContentType) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Verifies the MAC that the library lacks. Returns `None` if its parameters are not supported.
fn is_valid_pbmac1(mac: &Element, safes: &[u8], password: &str) -> Option<bool> {
    let [derivation, scheme] = child(mac, &[0, 0, 1])?.children.as_slice() else { return None };
    let [salt, iterations, length, function] = child(derivation, &[1])?.children.as_slice() else {
        return None;
    };
    if child(derivation, &[0])?.to_der() != PBKDF2 {
        return None;
    }
    let iterations = NonZeroU32::new(integer(iterations).filter(|it| *it <= ITERATIONS_MAX)?)?;
    let mut key = vec![0; integer(length).filter(|it| MAC_KEY_BYTES.contains(it))? as usize];
    pbkdf2::derive(hmac_of(function)?.0, iterations, &salt.octets(), password.as_bytes(), &mut key);
    let key = hmac::Key::new(hmac_of(scheme)?.1, &key);
    Some(hmac::verify(&key, safes, &child(mac, &[0, 1])?.octets()).is_ok())
}

fn hmac_of(algorithm: &Element) -> Option<(pbkdf2::Algorithm, hmac::Algorithm)> {
    match child(algorithm, &[0])?.to_der().strip_prefix(HMAC_WITH)? {
        [9] => Some((pbkdf2::PBKDF2_HMAC_SHA256, hmac::HMAC_SHA256)),
        [10] => Some((pbkdf2::PBKDF2_HMAC_SHA384, hmac::HMAC_SHA384)),
        [11] => Some((pbkdf2::PBKDF2_HMAC_SHA512, hmac::HMAC_SHA512)),
        _ => None,
    }
}

fn child<'a>(element: &'a Element, path: &[usize]) -> Option<&'a Element> {
    path.iter().try_fold(element, |parent, index| parent.children.get(*index))
}

fn integer(element: &Element) -> Option<u32> {
    let digits = element.octets();
    digits.iter().try_fold(0_u32, |sum, digit| Some(sum.checked_mul(256)? | u32::from(*digit)))
}

/// The MAC of an archive, the bytes that it covers, and a DER archive for each safe.
type Parts = (Option<Element>, Vec<u8>, Vec<Vec<u8>>);

/// Splits a BER archive.
fn split(bytes: &[u8]) -> Option<Parts> {
    let archive = Element::parse(bytes)?;
    let safes = archive.children.get(1)?.children.get(1)?.octets();
    let mac = archive.children.into_iter().nth(2);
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
    Some((mac, safes, parts))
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
