//! The client's side of SCRAM, for logging in to another cluster.

use crate::scram::{MAX_ITERATIONS, MIN_ITERATIONS, Mechanism, Refused};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// Other servers allow more than Kafka's limit. This one only bounds the CPU time.
const MAX_SERVER_ITERATIONS: u32 = 16 * MAX_ITERATIONS;

/// No channel binding, and no other identity.
const HEADER: &str = "n,,";

pub struct ScramClient {
    mechanism: Mechanism,
    nonce: String,
    first_bare: String,
}

/// The client's second message.
pub struct Proof {
    pub message: String,
    /// The only response that shows that the server knows the password too.
    pub expected_response: String,
}

impl ScramClient {
    /// `nonce` must be new each time, and printable without a comma.
    #[must_use]
    pub fn new(mechanism: Mechanism, user: &str, nonce: &str) -> Self {
        let user = user.replace('=', "=3D").replace(',', "=2C");
        Self { mechanism, nonce: nonce.to_owned(), first_bare: format!("n={user},r={nonce}") }
    }

    #[must_use]
    pub fn first_message(&self) -> String {
        format!("{HEADER}{}", self.first_bare)
    }

    /// Responds to the server's challenge. Takes milliseconds.
    ///
    /// # Errors
    /// The challenge is malformed, or too weak to protect the password.
    pub fn prove(&self, password: &str, challenge: &[u8]) -> Result<Proof, Refused> {
        let challenge = std::str::from_utf8(challenge).map_err(|_| Refused::Malformed)?;
        let mut fields = challenge.split(',');
        let mut field = |name: &str| fields.next().and_then(|field| field.strip_prefix(name));
        let nonce = field("r=").filter(|nonce| nonce.starts_with(&self.nonce));
        let salt = field("s=").and_then(|salt| STANDARD.decode(salt).ok());
        let iterations = field("i=").and_then(|count| count.parse().ok());
        let (Some(nonce), Some(salt), Some(iterations @ MIN_ITERATIONS..=MAX_SERVER_ITERATIONS)) =
            (nonce, salt, iterations)
        else {
            return Err(Refused::Malformed);
        };
        let mechanism = self.mechanism;
        let salted = mechanism.salted(password.as_bytes(), &salt, iterations);
        let unproven = format!("c={},r={nonce}", STANDARD.encode(HEADER));
        let signed = format!("{},{challenge},{unproven}", self.first_bare);
        let sign = |key: &[u8]| mechanism.hmac(key, signed.as_bytes());
        let client_key = mechanism.hmac(&salted, b"Client Key");
        let signature = sign(mechanism.hash(client_key.as_ref()).as_ref());
        let proof =
            client_key.as_ref().iter().zip(signature.as_ref()).map(|(key, byte)| key ^ byte);
        let server_signature = sign(mechanism.hmac(&salted, b"Server Key").as_ref());
        Ok(Proof {
            message: format!("{unproven},p={}", STANDARD.encode(proof.collect::<Vec<_>>())),
            expected_response: format!("v={}", STANDARD.encode(server_signature)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scram::{Credential, Exchange, First};

    fn log_in(mechanism: Mechanism, password: &str) -> Result<bool, Refused> {
        let salted = mechanism.salted(b"secret", b"salt", MIN_ITERATIONS);
        let credential = Credential::of_salted(mechanism, &salted, b"salt", MIN_ITERATIONS);
        let client = ScramClient::new(mechanism, "a=b,c", "client");
        let first = First::read(client.first_message().as_bytes())?;
        assert_eq!(first.user, "a=b,c");
        let server = Exchange::begin(mechanism, first, credential.expect("valid"), "server");
        let proof = client.prove(password, server.challenge().as_bytes())?;
        Ok(server.finish(proof.message.as_bytes())? == proof.expected_response)
    }

    #[test]
    fn only_the_right_password_logs_in() {
        for mechanism in Mechanism::ALL {
            assert_eq!(log_in(mechanism, "secret"), Ok(true));
            assert_eq!(log_in(mechanism, "guess"), Err(Refused::Wrong));
        }
    }

    #[test]
    fn rejects_weak_and_replayed_challenges() {
        let client = ScramClient::new(Mechanism::Sha256, "user", "abc");
        for challenge in ["r=abcd,s=c2FsdA==,i=1", "r=xyz,s=c2FsdA==,i=4096", "r=abcd", ""] {
            assert!(client.prove("secret", challenge.as_bytes()).is_err(), "{challenge}");
        }
    }
}
