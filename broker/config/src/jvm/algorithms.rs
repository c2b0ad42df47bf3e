//! Java's restrictions on TLS algorithms, from system properties and from the file in `java.security.properties`.

use std::collections::BTreeMap;

use node_common::bounded_file;

use super::{AlgorithmPolicy, SystemProperties, is_listed, matches_wildcard};
use crate::error::ConfigError;
use crate::properties;

const FILE: &str = "java.security.properties";
const SERVER_SUITES: &str = "jdk.tls.server.cipherSuites";
const CLIENT_SUITES: &str = "jdk.tls.client.cipherSuites";

/// The key and signature algorithms that Barnabas implements and cannot disable, in upper case.
const FIXED: &str = "RSA RSASSA-PSS EC ECDSA EDDSA ED25519 XDH SECP256R1 SECP384R1 SECP521R1 SHA256 SHA384 SHA512 \
    SHA-256 SHA-384 SHA-512 SHA256WITHRSA* SHA384WITHRSA* SHA512WITHRSA* SHA256WITHECDSA SHA384WITHECDSA \
    SHA512WITHECDSA RSA_PSS_* RSA_PKCS1_SHA256 RSA_PKCS1_SHA384 RSA_PKCS1_SHA512 ECDSA_SECP*";

const SHA1: &str = "SHA1 SHA-1 SHA1WITHRSA RSA_PKCS1_SHA1";

impl AlgorithmPolicy {
    /// Returns whether a TLS version or cipher suite is allowed. A part such as `AES_128_GCM` disables all its suites.
    pub fn allows(&self, java_name: &str) -> bool {
        let name = format!("_{}_", java_name.to_ascii_uppercase());
        !self.disabled.iter().any(|entry| matches_wildcard(&format!("*_{entry}_*"), &name))
    }

    /// Returns whether a key exchange group, such as `x25519`, is allowed.
    pub fn allows_group(&self, name: &str) -> bool {
        let is_named = self.named_groups.iter().any(|group| group.eq_ignore_ascii_case(name));
        (is_named || self.named_groups.is_empty()) && self.allows(name)
    }

    /// Returns whether a certificate may be signed with SHA-1.
    pub fn allows_sha1(&self) -> bool {
        !self.disabled.iter().any(|entry| is_listed(SHA1, entry))
    }

    pub(super) fn read(
        jvm: &SystemProperties,
        warnings: &mut Vec<String>,
    ) -> Result<Self, ConfigError> {
        let mut policy = Self {
            disabled: Vec::new(),
            named_groups: jvm.list("jdk.tls.namedGroups").unwrap_or_default(),
            cipher_suites: jvm.list(SERVER_SUITES).unwrap_or_default(),
        };
        if jvm.list(CLIENT_SUITES).is_some_and(|suites| suites != policy.cipher_suites) {
            let reason = format!(
                "a listener has one list of cipher suites for both directions; set -D{SERVER_SUITES} to the same value"
            );
            return Err(jvm.rejected(CLIENT_SUITES, reason));
        }
        let Some(path) = jvm.path(FILE) else { return Ok(policy) };
        match bounded_file::read_text(path) {
            Ok(text) => {
                let added = policy.add_file(&text.to_latin1());
                added.map_err(|reason| jvm.rejected(FILE, format!("{path}: {reason}")))?;
            }
            // Java starts without the file too.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                warnings.push(format!("-D{FILE} is ignored: {path} does not exist"));
            }
            Err(error) => return Err(jvm.rejected(FILE, format!("cannot read {path}: {error}"))),
        }
        Ok(policy)
    }

    fn add_file(&mut self, text: &str) -> Result<(), String> {
        let mut values = BTreeMap::new();
        for property in properties::parse(text).map_err(|error| error.to_string())? {
            let is_fips = property.key.starts_with("security.provider.")
                && property.value.to_ascii_lowercase().contains("fips");
            if is_fips || property.key == "include" {
                return Err(format!(
                    "{} is not supported; remove line {}",
                    property.key, property.line
                ));
            }
            values.insert(property.key, property.value);
        }
        for key in ["jdk.tls.disabledAlgorithms", "jdk.certpath.disabledAlgorithms"] {
            let Some(list) = values.get(key) else { continue };
            let curves = values.get("jdk.disabled.namedCurves").map_or("", String::as_str);
            let list = list.replace("include jdk.disabled.namedCurves", curves);
            for entry in list.trim().trim_matches('"').split(',').map(str::trim) {
                if !self.disable(entry) {
                    return Err(format!(
                        "Barnabas cannot enforce {entry:?} in {key}; remove the entry to start the broker without it"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Adds an entry of a list of disabled algorithms, and returns whether it is enforced.
    fn disable(&mut self, entry: &str) -> bool {
        let entry = entry.to_ascii_uppercase();
        let words: Vec<&str> = entry.split_whitespace().collect();
        match words.as_slice() {
            [] | [_, "USAGE", "SIGNEDJAR"] | [_, "USAGE", "SIGNEDJAR", "&", ..] => true,
            [name, "KEYSIZE", operator @ ("<" | "<="), bits] if is_listed(FIXED, name) => {
                let smallest: u32 = if name.starts_with("RSA") { 2048 } else { 256 };
                bits.parse::<u32>()
                    .is_ok_and(|bits| bits < smallest || (bits == smallest && *operator == "<"))
            }
            [name, ..] if is_listed(FIXED, name) => false,
            // SHA-1 is never accepted below a system CA or in a handshake signature.
            [_, "JDKCA", ..] | [_, "USAGE", "HANDSHAKESIGNATURE"] => true,
            [name, ..] => {
                self.disabled.push((*name).to_owned());
                true
            }
        }
    }
}
