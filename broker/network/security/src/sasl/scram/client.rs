//! The client side of SCRAM, which this node uses to authenticate to other nodes.

use std::fmt;
use std::num::NonZeroU32;

use node_common::scram::ScramMechanism;
use subtle::ConstantTimeEq as _;

use super::messages::{self, ServerFirst};
use super::xor;

/// The maximum iteration count, so that a malicious server cannot tie up the CPU.
const ITERATIONS_MAX: u32 = 1_000_000;

const GS2_HEADER: &str = "n,,";

/// One client exchange: [`ScramClient::first`], [`ScramClient::respond`], and then the server's proof.
pub struct ScramClient {
    mechanism: ScramMechanism,
    password: String,
    bare: String,
    nonce: String,
}

/// The expected final message of the server.
#[derive(Debug, PartialEq, Eq)]
pub struct ExpectedProof(String);

/// The reason why the server's challenge is rejected.
#[derive(Debug, thiserror::Error)]
pub enum ChallengeError {
    #[error("the server sent a malformed SCRAM challenge")]
    Malformed,
    #[error("the server's SCRAM challenge has the wrong nonce")]
    WrongNonce,
    #[error("the server requested {0} SCRAM iterations, which is out of range")]
    Iterations(u32),
}

impl ScramClient {
    /// Starts an exchange. `nonce` must be random and unique.
    pub fn new(mechanism: ScramMechanism, user: &str, password: &str, nonce: &str) -> Self {
        Self {
            mechanism,
            password: password.to_owned(),
            bare: format!("n={},r={nonce}", messages::encoded_name(user)),
            nonce: nonce.to_owned(),
        }
    }

    /// Marks the username and password as the ID and HMAC of a delegation token.
    pub fn with_token_auth(mut self) -> Self {
        self.bare.push_str(",tokenauth=true");
        self
    }

    /// Returns the client's first message.
    pub fn first(&self) -> Vec<u8> {
        format!("{GS2_HEADER}{}", self.bare).into_bytes()
    }

    /// Returns the client's final message for the server's challenge, and the proof to expect in return.
    ///
    /// # Errors
    /// The challenge is malformed, or has a wrong nonce or an unacceptable iteration count.
    pub fn respond(&self, challenge: &[u8]) -> Result<(Vec<u8>, ExpectedProof), ChallengeError> {
        let challenge = ServerFirst::parse(challenge).ok_or(ChallengeError::Malformed)?;
        if !challenge.nonce.starts_with(&self.nonce) || challenge.nonce == self.nonce {
            return Err(ChallengeError::WrongNonce);
        }
        let is_sane =
            (ScramMechanism::ITERATIONS_MIN..=ITERATIONS_MAX).contains(&challenge.iterations);
        let iterations = NonZeroU32::new(challenge.iterations).filter(|_| is_sane);
        let iterations = iterations.ok_or(ChallengeError::Iterations(challenge.iterations))?;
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
    /// Returns whether the server's final message proves that it has the user's credential.
    pub fn matches(&self, server_final: &[u8]) -> bool {
        server_final.ct_eq(self.0.as_bytes()).into()
    }
}

/// Omits the password, to keep it out of logs.
impl fmt::Debug for ScramClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramClient").field("mechanism", &self.mechanism).finish_non_exhaustive()
    }
}
