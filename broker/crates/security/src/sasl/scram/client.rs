//! The client's side of SCRAM: by this a node logs in at the others.

use std::fmt;
use std::num::NonZeroU32;

use broker_common::scram::ScramMechanism;
use subtle::ConstantTimeEq as _;

use super::messages::{self, ServerFirst};
use super::xor;

/// A server that asks for more wants to keep this node busy.
const ITERATIONS_MAX: u32 = 1_000_000;

const GS2_HEADER: &str = "n,,";

/// One exchange: [`ScramClient::first`], [`ScramClient::answer`], and the server's proof.
pub struct ScramClient {
    mechanism: ScramMechanism,
    password: String,
    bare: String,
    nonce: String,
}

/// What the server has to answer to the final message.
#[derive(Debug, PartialEq, Eq)]
pub struct ExpectedProof(String);

impl ScramClient {
    /// `nonce` is random and never the same twice.
    pub fn new(mechanism: ScramMechanism, user: &str, password: &str, nonce: &str) -> Self {
        Self {
            mechanism,
            password: password.to_owned(),
            bare: format!("n={},r={nonce}", messages::encoded_name(user)),
            nonce: nonce.to_owned(),
        }
    }

    /// User and password are the id and the secret of a delegation token.
    pub fn by_token(mut self) -> Self {
        self.bare.push_str(",tokenauth=true");
        self
    }

    pub fn first(&self) -> Vec<u8> {
        format!("{GS2_HEADER}{}", self.bare).into_bytes()
    }

    /// Proves to know the password, to a server that has said with which salt.
    pub fn answer(&self, challenge: &[u8]) -> Result<(Vec<u8>, ExpectedProof), String> {
        let challenge =
            ServerFirst::parse(challenge).ok_or("the server sent a malformed SCRAM challenge")?;
        if !challenge.nonce.starts_with(&self.nonce) || challenge.nonce == self.nonce {
            return Err("the server's SCRAM challenge has the wrong nonce".to_owned());
        }
        let is_sane =
            (ScramMechanism::ITERATIONS_MIN..=ITERATIONS_MAX).contains(&challenge.iterations);
        let iterations = NonZeroU32::new(challenge.iterations).filter(|_| is_sane);
        let iterations = iterations.ok_or_else(|| {
            format!(
                "the server requested {} SCRAM iterations, which is out of range",
                challenge.iterations
            )
        })?;
        let mechanism = self.mechanism;
        let salted = mechanism.salted_password(&self.password, &challenge.salt, iterations);
        let without_proof = messages::client_final_without_proof(GS2_HEADER, &challenge.nonce);
        let signed = format!("{},{},{without_proof}", self.bare, challenge.text());
        let client_key = mechanism.client_key(&salted);
        let stored_key = mechanism.digest(&client_key);
        let proof = xor(&client_key, &mechanism.hmac(&stored_key, signed.as_bytes()));
        let server_key = mechanism.server_key(&salted);
        let expected = messages::server_final(&mechanism.hmac(&server_key, signed.as_bytes()));
        let last = messages::client_final(&without_proof, &proof);
        Ok((last.into_bytes(), ExpectedProof(expected)))
    }
}

impl ExpectedProof {
    /// Whether the server knows the user too, and does not only claim to.
    pub fn is(&self, answer: &[u8]) -> bool {
        answer.ct_eq(self.0.as_bytes()).into()
    }
}

/// Passwords stay out of logs.
impl fmt::Debug for ScramClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramClient").field("mechanism", &self.mechanism).finish_non_exhaustive()
    }
}
