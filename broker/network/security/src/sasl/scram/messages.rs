//! SCRAM message formats (RFC 5802, section 7). As in Kafka, there is no channel binding and no SASLprep.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

/// `n,[a=AUTHZID],[m=...,]n=NAME,r=NONCE[,EXTENSION=VALUE]...`
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ClientFirst {
    pub authorization_id: Option<String>,
    pub user: String,
    pub nonce: String,
    /// Whether the username is the ID of a delegation token.
    pub is_token: bool,
    /// Everything up to the second comma. The final message must repeat it.
    pub gs2_header: String,
    /// The rest of the message (`client-first-message-bare`), which both sides sign.
    pub bare: String,
}

/// `r=NONCE,s=SALT,i=ITERATIONS`
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ServerFirst {
    pub nonce: String,
    pub salt: Vec<u8>,
    pub iterations: u32,
}

/// `c=GS2-HEADER,r=NONCE[,EXTENSION=VALUE]...,p=PROOF`
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ClientFinal {
    pub channel_binding: Vec<u8>,
    pub nonce: String,
    pub proof: Vec<u8>,
    pub without_proof: String,
}

impl ClientFirst {
    pub(super) fn parse(message: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(message).ok()?;
        let (authorization_id, bare) = text.strip_prefix("n,")?.split_once(',')?;
        let gs2_header = text.strip_suffix(bare)?.to_owned();
        let authorization_id = match authorization_id {
            "" => None,
            given => Some(name(given.strip_prefix("a=")?)?),
        };
        let mut attributes = bare.split(',').peekable();
        // Skip the reserved `m=` attribute.
        let _ = attributes.next_if(|first| first.strip_prefix("m=").is_some_and(is_value));
        let user = name(attributes.next()?.strip_prefix("n=")?)?;
        let nonce = attributes.next()?.strip_prefix("r=").filter(|text| is_nonce(text))?.to_owned();
        let mut is_token = false;
        for extension in attributes {
            let (key, value) = extension_of(extension)?;
            is_token |= key == TOKEN && value.eq_ignore_ascii_case("true");
        }
        Some(Self { authorization_id, user, nonce, is_token, gs2_header, bare: bare.to_owned() })
    }
}

/// The extension that marks authentication with a delegation token.
pub(super) const TOKEN: &str = "tokenauth";

impl ServerFirst {
    pub(super) fn text(&self) -> String {
        format!("r={},s={},i={}", self.nonce, BASE64.encode(&self.salt), self.iterations)
    }

    pub(super) fn parse(message: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(message).ok()?;
        let mut attributes = text.split(',').peekable();
        let _ = attributes.next_if(|first| first.strip_prefix("m=").is_some_and(is_value));
        let nonce = attributes.next()?.strip_prefix("r=").filter(|text| is_nonce(text))?;
        let salt = BASE64.decode(attributes.next()?.strip_prefix("s=")?).ok()?;
        let iterations = attributes.next()?.strip_prefix("i=")?.parse().ok()?;
        attributes.all(|extension| extension_of(extension).is_some()).then(|| Self {
            nonce: nonce.to_owned(),
            salt,
            iterations,
        })
    }
}

impl ClientFinal {
    pub(super) fn parse(message: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(message).ok()?;
        let (without_proof, proof) = text.rsplit_once(",p=")?;
        let mut attributes = without_proof.split(',');
        let channel_binding = attributes.next()?.strip_prefix("c=")?;
        let nonce = attributes.next()?.strip_prefix("r=").filter(|text| is_nonce(text))?;
        if !attributes.all(|extension| extension_of(extension).is_some()) {
            return None;
        }
        Some(Self {
            channel_binding: BASE64.decode(channel_binding).ok()?,
            nonce: nonce.to_owned(),
            proof: BASE64.decode(proof).ok()?,
            without_proof: without_proof.to_owned(),
        })
    }
}

/// Returns `v=SIGNATURE`, the server's proof.
pub(super) fn server_final(signature: &[u8]) -> String {
    format!("v={}", BASE64.encode(signature))
}

/// Returns `c=biws,r=NONCE`, without channel binding.
pub(super) fn client_final_without_proof(gs2_header: &str, nonce: &str) -> String {
    format!("c={},r={nonce}", BASE64.encode(gs2_header))
}

pub(super) fn client_final(without_proof: &str, proof: &[u8]) -> String {
    format!("{without_proof},p={}", BASE64.encode(proof))
}

/// Escapes a name for use in a message.
pub(super) fn encoded_name(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

/// Unescapes a name. `=` is valid only in `=2C` and `=3D`.
fn name(encoded: &str) -> Option<String> {
    let mut parts = encoded.split('=');
    let mut name = parts.next()?.to_owned();
    for part in parts {
        let (sign, rest) = match part.strip_prefix("2C") {
            Some(rest) => (',', rest),
            None => ('=', part.strip_prefix("3D")?),
        };
        name.push(sign);
        name.push_str(rest);
    }
    is_value(&name).then_some(name)
}

/// Parses `KEY=VALUE`, where the key has only letters.
fn extension_of(attribute: &str) -> Option<(&str, &str)> {
    let (key, value) = attribute.split_once('=')?;
    let is_key = !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphabetic());
    (is_key && is_value(value)).then_some((key, value))
}

fn is_value(text: &str) -> bool {
    !text.is_empty() && !text.contains('\0')
}

fn is_nonce(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic())
}
