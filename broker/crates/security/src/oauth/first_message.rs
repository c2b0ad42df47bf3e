//! What a client says first by OAUTHBEARER (RFC 7628): a token, for whom it speaks, and extensions. Read
//! as Kafka reads it, which is looser than the RFC.

/// The bytes that stand between the parts.
const SEPARATOR: char = '\u{1}';

#[derive(Debug, PartialEq, Eq)]
pub struct FirstMessage<'a> {
    /// Empty: whoever the token names.
    pub authorization_id: &'a str,
    pub token: &'a str,
}

/// Kafka's words for what is no such message. Only the log gets them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    #[error("Invalid OAUTHBEARER client first message")]
    Message,
    #[error("Invalid OAUTHBEARER client first message: 'auth' not specified")]
    NoAuth,
    #[error("Invalid OAUTHBEARER client first message: invalid 'auth' format")]
    Auth,
    #[error("Invalid scheme in OAUTHBEARER client first message")]
    Scheme,
}

impl<'a> FirstMessage<'a> {
    /// # Errors
    /// [`Malformed`].
    pub fn parse(message: &'a [u8]) -> Result<Self, Malformed> {
        // Everything that may stand there is ASCII.
        let text = std::str::from_utf8(message).map_err(|_| Malformed::Message)?;
        let rest = text.strip_prefix("n,").ok_or(Malformed::Message)?;
        let (name, pairs) = rest.split_once(',').ok_or(Malformed::Message)?;
        let authorization_id = match name.strip_prefix("a=") {
            Some(name) if is_sasl_name(name) => name,
            None if name.is_empty() => "",
            _ => return Err(Malformed::Message),
        };
        let pairs = pairs.strip_prefix(SEPARATOR).and_then(|pairs| pairs.strip_suffix(SEPARATOR));
        let mut auth = None;
        // Each pair has a separator behind it.
        let pairs = pairs.ok_or(Malformed::Message)?;
        if !pairs.is_empty() {
            let pairs = pairs.strip_suffix(SEPARATOR).ok_or(Malformed::Message)?;
            for pair in pairs.split(SEPARATOR) {
                let (key, value) = pair.split_once('=').ok_or(Malformed::Message)?;
                if !is_key(key) || !is_value(value) {
                    return Err(Malformed::Message);
                }
                if key == "auth" {
                    auth = Some(value);
                }
            }
        }
        let token = token(auth.ok_or(Malformed::NoAuth)?)?;
        Ok(Self { authorization_id, token })
    }
}

/// `Bearer TOKEN`
fn token(auth: &str) -> Result<&str, Malformed> {
    let (scheme, rest) = auth.split_once(' ').ok_or(Malformed::Auth)?;
    let token = rest.trim_start_matches(' ');
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let is_of_token = |c: char| is_word(c) || "-~+/.".contains(c);
    let unpadded = token.trim_end_matches('=');
    let is_scheme = !scheme.is_empty() && scheme.chars().all(is_word);
    if !is_scheme || unpadded.is_empty() || !unpadded.chars().all(is_of_token) {
        return Err(Malformed::Auth);
    }
    if scheme.eq_ignore_ascii_case("bearer") { Ok(token) } else { Err(Malformed::Scheme) }
}

/// A name in which `,` and `=` are written as `=2C` and `=3D`.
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
    fn messages_of_clients_are_read() {
        for (message, authorization_id, token) in [
            ("n,,\u{1}auth=Bearer a.b-c_~+/9==\u{1}\u{1}", "", "a.b-c_~+/9=="),
            ("n,a=alice,\u{1}auth=bearer   x\u{1}\u{1}", "alice", "x"),
            ("n,a=a=2Cb=3D,\u{1}host=a b=c\u{1}auth=Bearer x\u{1}\u{1}", "a=2Cb=3D", "x"),
            // The last one counts, as in a map.
            ("n,,\u{1}auth=Bearer x\u{1}auth=Bearer y\u{1}\u{1}", "", "y"),
        ] {
            let expected = FirstMessage { authorization_id, token };
            assert_eq!(FirstMessage::parse(message.as_bytes()), Ok(expected), "{message:?}");
        }
    }

    #[test]
    fn what_is_no_message_is_refused() {
        for (message, expected) in [
            ("", Malformed::Message),
            ("\u{1}", Malformed::Message),
            ("y,,\u{1}auth=Bearer x\u{1}\u{1}", Malformed::Message),
            ("n,b=a,\u{1}auth=Bearer x\u{1}\u{1}", Malformed::Message),
            ("n,a=,\u{1}auth=Bearer x\u{1}\u{1}", Malformed::Message),
            ("n,a=a=b,\u{1}auth=Bearer x\u{1}\u{1}", Malformed::Message),
            ("n,,auth=Bearer x\u{1}\u{1}", Malformed::Message),
            ("n,,\u{1}auth=Bearer x\u{1}", Malformed::Message),
            ("n,,\u{1}auth=Bearer x", Malformed::Message),
            ("n,,\u{1}a1=b\u{1}auth=Bearer x\u{1}\u{1}", Malformed::Message),
            ("n,,\u{1}a=\u{1}auth=Bearer x\u{1}\u{1}", Malformed::Message),
            ("n,,\u{1}auth=Bearer ü\u{1}\u{1}", Malformed::Message),
            ("n,,\u{1}\u{1}", Malformed::NoAuth),
            ("n,,\u{1}a=b\u{1}\u{1}", Malformed::NoAuth),
            ("n,,\u{1}auth=Bearer\u{1}\u{1}", Malformed::Auth),
            ("n,,\u{1}auth=Bearer =\u{1}\u{1}", Malformed::Auth),
            ("n,,\u{1}auth=Bearer x y\u{1}\u{1}", Malformed::Auth),
            ("n,,\u{1}auth=Basic x\u{1}\u{1}", Malformed::Scheme),
        ] {
            assert_eq!(FirstMessage::parse(message.as_bytes()), Err(expected), "{message:?}");
        }
    }
}
