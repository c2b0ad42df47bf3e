//! The OAUTHBEARER client initial response (RFC 7628): a token, an authorization ID and extensions. The parser follows
//! Kafka, which is more lenient than the RFC.

/// The separator between key-value pairs (`kvsep`).
const SEPARATOR: char = '\u{1}';

/// A parsed client initial response.
#[derive(Debug, PartialEq, Eq)]
pub struct InitialResponse<'a> {
    /// If empty, the token's subject is used.
    pub authorization_id: &'a str,
    pub token: &'a str,
}

/// A malformed initial response, with Kafka's error message. It is logged but not sent to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MalformedResponse {
    #[error("Invalid OAUTHBEARER client first message")]
    Message,
    #[error("Invalid OAUTHBEARER client first message: 'auth' not specified")]
    NoAuth,
    #[error("Invalid OAUTHBEARER client first message: invalid 'auth' format")]
    Auth,
    #[error("Invalid scheme in OAUTHBEARER client first message")]
    Scheme,
}

impl<'a> InitialResponse<'a> {
    /// Parses an initial response.
    ///
    /// # Errors
    /// The message is malformed or has no bearer token.
    pub fn parse(message: &'a [u8]) -> Result<Self, MalformedResponse> {
        // A valid message is pure ASCII.
        let text = std::str::from_utf8(message).map_err(|_| MalformedResponse::Message)?;
        let rest = text.strip_prefix("n,").ok_or(MalformedResponse::Message)?;
        let (name, pairs) = rest.split_once(',').ok_or(MalformedResponse::Message)?;
        let authorization_id = match name.strip_prefix("a=") {
            Some(name) if is_sasl_name(name) => name,
            None if name.is_empty() => "",
            _ => return Err(MalformedResponse::Message),
        };
        let pairs = pairs.strip_prefix(SEPARATOR).and_then(|pairs| pairs.strip_suffix(SEPARATOR));
        let mut auth = None;
        // Each pair ends with a separator.
        let pairs = pairs.ok_or(MalformedResponse::Message)?;
        if !pairs.is_empty() {
            let pairs = pairs.strip_suffix(SEPARATOR).ok_or(MalformedResponse::Message)?;
            for pair in pairs.split(SEPARATOR) {
                let (key, value) = pair.split_once('=').ok_or(MalformedResponse::Message)?;
                if !is_key(key) || !is_value(value) {
                    return Err(MalformedResponse::Message);
                }
                if key == "auth" {
                    auth = Some(value);
                }
            }
        }
        let token = token(auth.ok_or(MalformedResponse::NoAuth)?)?;
        Ok(Self { authorization_id, token })
    }
}

/// Extracts the token from `Bearer TOKEN`.
fn token(auth: &str) -> Result<&str, MalformedResponse> {
    let (scheme, rest) = auth.split_once(' ').ok_or(MalformedResponse::Auth)?;
    let token = rest.trim_start_matches(' ');
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let is_token_char = |c: char| is_word(c) || "-~+/.".contains(c);
    let unpadded = token.trim_end_matches('=');
    let is_scheme = !scheme.is_empty() && scheme.chars().all(is_word);
    if !is_scheme || unpadded.is_empty() || !unpadded.chars().all(is_token_char) {
        return Err(MalformedResponse::Auth);
    }
    if scheme.eq_ignore_ascii_case("bearer") { Ok(token) } else { Err(MalformedResponse::Scheme) }
}

/// Returns whether `name` is a `saslname`, in which `,` and `=` are escaped as `=2C` and `=3D`.
fn is_sasl_name(name: &str) -> bool {
    let plain = name.replace("=2C", "").replace("=3D", "");
    !name.is_empty() && plain.chars().all(|c| matches!(c, '\u{1}'..='\u{7f}') && c != '=')
}

fn is_key(key: &str) -> bool {
    !key.is_empty() && key.chars().all(|c| c.is_ascii_alphabetic())
}

fn is_value(value: &str) -> bool {
    !value.is_empty() && value.chars().all(|c| matches!(c, ' '..='~' | '\t' | '\r' | '\n'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_valid_messages() {
        for (message, authorization_id, token) in [
            ("n,,\u{1}auth=Bearer a.b-c_~+/9==\u{1}\u{1}", "", "a.b-c_~+/9=="),
            ("n,a=alice,\u{1}auth=bearer   x\u{1}\u{1}", "alice", "x"),
            ("n,a=a=2Cb=3D,\u{1}host=a b=c\u{1}auth=Bearer x\u{1}\u{1}", "a=2Cb=3D", "x"),
            // The last duplicate key wins.
            ("n,,\u{1}auth=Bearer x\u{1}auth=Bearer y\u{1}\u{1}", "", "y"),
        ] {
            let expected = InitialResponse { authorization_id, token };
            assert_eq!(InitialResponse::parse(message.as_bytes()), Ok(expected), "{message:?}");
        }
    }

    #[test]
    fn rejects_malformed_messages() {
        for (message, expected) in [
            ("", MalformedResponse::Message),
            ("\u{1}", MalformedResponse::Message),
            ("y,,\u{1}auth=Bearer x\u{1}\u{1}", MalformedResponse::Message),
            ("n,b=a,\u{1}auth=Bearer x\u{1}\u{1}", MalformedResponse::Message),
            ("n,a=,\u{1}auth=Bearer x\u{1}\u{1}", MalformedResponse::Message),
            ("n,a=a=b,\u{1}auth=Bearer x\u{1}\u{1}", MalformedResponse::Message),
            ("n,,auth=Bearer x\u{1}\u{1}", MalformedResponse::Message),
            ("n,,\u{1}auth=Bearer x\u{1}", MalformedResponse::Message),
            ("n,,\u{1}auth=Bearer x", MalformedResponse::Message),
            ("n,,\u{1}a1=b\u{1}auth=Bearer x\u{1}\u{1}", MalformedResponse::Message),
            ("n,,\u{1}a=\u{1}auth=Bearer x\u{1}\u{1}", MalformedResponse::Message),
            ("n,,\u{1}auth=Bearer ü\u{1}\u{1}", MalformedResponse::Message),
            ("n,,\u{1}\u{1}", MalformedResponse::NoAuth),
            ("n,,\u{1}a=b\u{1}\u{1}", MalformedResponse::NoAuth),
            ("n,,\u{1}auth=Bearer\u{1}\u{1}", MalformedResponse::Auth),
            ("n,,\u{1}auth=Bearer =\u{1}\u{1}", MalformedResponse::Auth),
            ("n,,\u{1}auth=Bearer x y\u{1}\u{1}", MalformedResponse::Auth),
            ("n,,\u{1}auth=Basic x\u{1}\u{1}", MalformedResponse::Scheme),
        ] {
            assert_eq!(InitialResponse::parse(message.as_bytes()), Err(expected), "{message:?}");
        }
    }
}
