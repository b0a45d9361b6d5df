//! Passwords: what is kept of them, and SCRAM (RFC 5802, RFC 7677), by which a client proves
//! that it knows one without saying it.
//!
//! A user that is not there is asked in the same way as others and refused at the end, with a
//! salt that is always the same for its name ([`decoy`]). So nobody finds out who is there.
//!
//! As in Kafka, names and passwords are compared as bytes (no SASLprep), and no mechanism binds
//! the channel.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use ring::{digest, hmac, pbkdf2};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::num::NonZeroU32;
use subtle::ConstantTimeEq as _;

/// How often a password is hashed unless somebody says otherwise. Kafka's clients allow 4,096 to
/// 16,384.
pub const DEFAULT_ITERATIONS: u32 = 8192;

/// The same, at most: what a node does for a client that says only a name.
pub const MAX_ITERATIONS: u32 = 16_384;

/// Least iterations.
pub const MIN_ITERATIONS: u32 = 4096;

/// Length of a salt that is drawn here.
pub const SALT_BYTES: usize = 16;

/// Longest message of a client. Names are the longest part of it.
const MAX_MESSAGE_BYTES: usize = 4096;

/// Which hash is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[repr(u8)]
pub enum Mechanism {
    Sha256 = 1,
    Sha512 = 2,
}

impl Mechanism {
    /// Each of them.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// Its name in SASL.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// The one with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|one| one.name() == name)
    }

    /// The one with this number of Kafka's.
    #[must_use]
    pub fn of_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|one| *one as i8 == code)
    }

    pub(crate) fn hmac(self, key: &[u8], text: &[u8]) -> hmac::Tag {
        let algorithm = match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        };
        hmac::sign(&hmac::Key::new(algorithm, key), text)
    }

    pub(crate) fn hash(self, text: &[u8]) -> digest::Digest {
        let algorithm = match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha512 => &digest::SHA512,
        };
        digest::digest(algorithm, text)
    }

    /// Length of a hash.
    fn bytes(self) -> usize {
        match self {
            Self::Sha256 => digest::SHA256_OUTPUT_LEN,
            Self::Sha512 => digest::SHA512_OUTPUT_LEN,
        }
    }

    /// What is derived from a password slowly. Who has it can log in.
    #[must_use]
    pub fn salted(self, password: &[u8], salt: &[u8], iterations: u32) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Self::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let mut salted = vec![0; self.bytes()];
        let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        pbkdf2::derive(algorithm, iterations, salt, password, &mut salted);
        salted
    }
}

/// What is kept of a password: enough to check it, and not enough to log in.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credential {
    pub iterations: u32,
    pub salt: Bytes,
    pub stored_key: Bytes,
    pub server_key: Bytes,
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credential").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}

impl Credential {
    /// Of what [`Mechanism::salted`] makes of a password.
    ///
    /// # Errors
    /// The salted password, the salt or the iterations are not as they must be.
    pub fn of_salted(
        mechanism: Mechanism,
        salted: &[u8],
        salt: &[u8],
        iterations: u32,
    ) -> Result<Self, String> {
        if !(MIN_ITERATIONS..=MAX_ITERATIONS).contains(&iterations) {
            return Err(format!(
                "{iterations} iterations, expected {MIN_ITERATIONS} to {MAX_ITERATIONS}"
            ));
        }
        if salted.len() != mechanism.bytes() || salt.is_empty() || salt.len() > 64 {
            let (name, bytes) = (mechanism.name(), mechanism.bytes());
            return Err(format!(
                "a salted password of {} bytes with a salt of {}, expected {bytes} for {name}, \
                 and 1 to 64",
                salted.len(),
                salt.len()
            ));
        }
        let client_key = mechanism.hmac(salted, b"Client Key");
        Ok(Self {
            iterations,
            salt: Bytes::copy_from_slice(salt),
            stored_key: Bytes::copy_from_slice(mechanism.hash(client_key.as_ref()).as_ref()),
            server_key: Bytes::copy_from_slice(mechanism.hmac(salted, b"Server Key").as_ref()),
        })
    }

    /// Whether this is the password. Takes milliseconds.
    #[must_use]
    pub fn is_password(&self, mechanism: Mechanism, password: &[u8]) -> bool {
        let salted = mechanism.salted(password, &self.salt, self.iterations);
        let client_key = mechanism.hmac(&salted, b"Client Key");
        mechanism.hash(client_key.as_ref()).as_ref().ct_eq(&self.stored_key).into()
    }
}

/// Stands for the credential of a user that is not there: the same at each try and on each node,
/// and not to be told from others without the key.
#[must_use]
pub fn decoy(key: &[u8], mechanism: Mechanism, user: &str) -> Credential {
    // A real user has a different salt for each mechanism.
    let tag = mechanism.hmac(key, user.as_bytes());
    Credential {
        iterations: DEFAULT_ITERATIONS,
        salt: Bytes::copy_from_slice(&tag.as_ref()[..SALT_BYTES]),
        // No hash is so short, so no proof fits.
        stored_key: Bytes::new(),
        server_key: Bytes::new(),
    }
}

/// Why a login by SCRAM fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The message is not one of SCRAM's, or not the next one.
    #[error("malformed or unexpected SCRAM message")]
    Malformed,
    /// The name or the password is wrong.
    #[error("invalid username or password")]
    Wrong,
}

/// The first message of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct First {
    pub user: String,
    nonce: String,
    /// Without what is said of the channel, as it is signed later.
    bare: String,
    /// What is said of the channel, which the client repeats.
    header: String,
}

impl First {
    /// # Errors
    /// [`Refused::Malformed`]
    pub fn read(message: &[u8]) -> Result<Self, Refused> {
        let text = text(message)?;
        let mut parts = text.splitn(3, ',');
        let mut next = || parts.next().ok_or(Refused::Malformed);
        // `y`: the client would bind the channel, and saw that the server does not.
        let (binding, identity, bare) = (next()?, next()?, next()?);
        if !matches!(binding, "n" | "y") {
            return Err(Refused::Malformed);
        }
        let mut fields = bare.split(',');
        let user = name_of(field(fields.next(), "n=")?)?;
        let nonce = field(fields.next(), "r=")?;
        // Nobody acts for somebody else.
        if !identity.is_empty() && name_of(field(Some(identity), "a=")?)? != user {
            return Err(Refused::Wrong);
        }
        if nonce.is_empty() {
            return Err(Refused::Malformed);
        }
        Ok(Self {
            user,
            nonce: nonce.to_owned(),
            bare: bare.to_owned(),
            header: format!("{binding},{identity},"),
        })
    }
}

/// A login between the two messages of a client.
#[derive(Debug)]
pub struct Exchange {
    mechanism: Mechanism,
    credential: Credential,
    first: First,
    nonce: String,
    challenge: String,
}

impl Exchange {
    /// Begins with the user's credential, or a [`decoy`]. `nonce` must be new each time, and is
    /// printable without a comma.
    #[must_use]
    pub fn begin(mechanism: Mechanism, first: First, credential: Credential, nonce: &str) -> Self {
        let nonce = format!("{}{nonce}", first.nonce);
        let (salt, iterations) = (STANDARD.encode(&credential.salt), credential.iterations);
        let challenge = format!("r={nonce},s={salt},i={iterations}");
        Self { mechanism, credential, first, nonce, challenge }
    }

    /// Whether the exchange verifies this credential.
    #[must_use]
    pub fn uses(&self, credential: &Credential) -> bool {
        self.credential == *credential
    }

    /// What the client is told.
    #[must_use]
    pub fn challenge(&self) -> &str {
        &self.challenge
    }

    /// Checks the proof of the client. Returns that of this side: it knows the password too.
    ///
    /// # Errors
    /// [`Refused::Wrong`] unless the client knows the password.
    pub fn finish(self, message: &[u8]) -> Result<String, Refused> {
        let text = text(message)?;
        let (unproven, proof) = text.rsplit_once(",p=").ok_or(Refused::Malformed)?;
        let mut fields = unproven.split(',');
        let header = field(fields.next(), "c=")?;
        let nonce = field(fields.next(), "r=")?;
        // librdkafka before 2.6.1 puts its own nonce in front once more. The end is what must be new.
        if STANDARD.decode(header).ok().as_deref() != Some(self.first.header.as_bytes())
            || !nonce.ends_with(&self.nonce)
        {
            return Err(Refused::Malformed);
        }
        let proof = STANDARD.decode(proof).map_err(|_| Refused::Malformed)?;
        let Credential { stored_key, server_key, .. } = &self.credential;
        let signed = format!("{},{},{unproven}", self.first.bare, self.challenge);
        let signature = self.mechanism.hmac(stored_key, signed.as_bytes());
        let client_key: Vec<u8> =
            proof.iter().zip(signature.as_ref()).map(|(proof, byte)| proof ^ byte).collect();
        let is_whole = proof.len() == self.mechanism.bytes();
        let knows = self.mechanism.hash(&client_key).as_ref().ct_eq(stored_key);
        if !(is_whole && bool::from(knows)) {
            return Err(Refused::Wrong);
        }
        let signature = self.mechanism.hmac(server_key, signed.as_bytes());
        Ok(format!("v={}", STANDARD.encode(signature)))
    }
}

fn text(message: &[u8]) -> Result<&str, Refused> {
    let text = std::str::from_utf8(message).ok().filter(|text| text.len() <= MAX_MESSAGE_BYTES);
    text.ok_or(Refused::Malformed)
}

fn field<'a>(field: Option<&'a str>, name: &str) -> Result<&'a str, Refused> {
    field.and_then(|field| field.strip_prefix(name)).ok_or(Refused::Malformed)
}

/// A name as it is written between commas.
fn name_of(written: &str) -> Result<String, Refused> {
    let plain = written.replace("=2C", "").replace("=3D", "");
    if plain.contains('=') {
        return Err(Refused::Malformed);
    }
    Ok(written.replace("=2C", ",").replace("=3D", "="))
}
