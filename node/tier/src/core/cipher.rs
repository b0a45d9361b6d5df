//! Integrity and encryption of objects.
//!
//! Each object has its own key, which is stored in the object that lists it. Only *documents*, such
//! as a partition's manifest, depend on a master key. So rotation rewrites no records.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::hmac;
use serde::{Deserialize, Serialize};
use std::fmt;

const MAGIC: &[u8; 5] = b"OTLA\x01";
const SALT_BYTES: usize = 32;
const TAG_BYTES: usize = 16;
const CRC_BYTES: usize = 4;

pub(crate) type Key = [u8; 32];

/// Seals the parts of one object: with AES-256-GCM if it has a key, and otherwise with a CRC-32C.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cipher(pub(crate) Option<Key>);

impl fmt::Debug for Cipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "encrypted" } else { "plain" })
    }
}

/// Identifies a part, so that it cannot be exchanged with another: the object's name, and the
/// part's position in it. The position is also the nonce.
pub(crate) type Place<'a> = (&'a str, u64);

impl Cipher {
    /// Returns the data and its trailer.
    pub(crate) fn seal(&self, (name, position): Place<'_>, data: Bytes) -> [Bytes; 2] {
        let Some(key) = &self.0 else {
            let crc = checksum((name, position), &data).to_be_bytes();
            return [data, Bytes::copy_from_slice(&crc)];
        };
        let mut data = BytesMut::from(data);
        let tag = aead(key)
            .seal_in_place_separate_tag(nonce(position), Aad::from(name), &mut data)
            .expect("parts are far below the 64 GiB that GCM allows");
        [data.freeze(), Bytes::copy_from_slice(tag.as_ref())]
    }

    pub(crate) fn open(&self, place: Place<'_>, mut sealed: Bytes) -> Result<Bytes, String> {
        let trailer = if self.0.is_some() { TAG_BYTES } else { CRC_BYTES };
        let length = sealed.len().checked_sub(trailer).ok_or("it is truncated")?;
        let Some(key) = &self.0 else {
            let crc = sealed.split_off(length).get_u32();
            let is_intact = crc == checksum(place, &sealed);
            return is_intact.then_some(sealed).ok_or_else(|| "its checksum is wrong".to_owned());
        };
        let mut data = BytesMut::from(sealed);
        aead(key)
            .open_in_place(nonce(place.1), Aad::from(place.0), &mut data)
            .map_err(|_| "it fails authentication")?;
        data.truncate(length);
        Ok(data.freeze())
    }
}

fn checksum((name, position): Place<'_>, data: &[u8]) -> u32 {
    [name.as_bytes(), &position.to_be_bytes(), data].into_iter().fold(0, crc32c::crc32c_append)
}

fn aead(key: &Key) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).expect("the key has 32 bytes"))
}

fn nonce(position: u64) -> Nonce {
    let mut nonce = [0; 12];
    nonce[4..].copy_from_slice(&position.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

fn derive(master: &Key, input: &[u8]) -> Key {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, master), input);
    tag.as_ref().try_into().expect("SHA-256 has 32 bytes")
}

/// Why a document cannot be opened.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Unreadable {
    UnknownKey(u64),
    Corrupt(String),
}

/// The master keys with their ids. The first encrypts; without any, documents are plain.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Keyring(Vec<(u64, Key)>);

impl Keyring {
    /// Parses one key per line, and skips empty lines and comments. Errors never quote a line.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let lines = (1..).zip(text.lines().map(str::trim));
        let keys = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
        let keys = keys.map(|(number, line)| {
            let key = hex_key(line).ok_or_else(|| {
                format!(
                    "line {number} is not 64 hexadecimal digits, as `openssl rand -hex 32` prints"
                )
            })?;
            Ok((derive(&key, b"key id").as_slice().get_u64().max(1), key))
        });
        let keys = keys.collect::<Result<Vec<_>, String>>()?;
        if keys.is_empty() { Err("it contains no key".to_owned()) } else { Ok(Self(keys)) }
    }

    /// The id of the key that encrypts, or 0.
    pub(crate) fn active(&self) -> u64 {
        self.0.first().map_or(0, |(id, _)| *id)
    }

    /// The cipher of a new object.
    pub(crate) fn cipher(&self, fresh: Key) -> Cipher {
        Cipher(self.0.first().map(|_| fresh))
    }

    pub(crate) fn seal(&self, name: &str, salt: Key, body: Bytes) -> Vec<Bytes> {
        let mut header = BytesMut::from(&MAGIC[..]);
        header.put_u64(self.active());
        header.put_slice(&salt);
        let cipher = Cipher(self.0.first().map(|(_, master)| derive(master, &salt)));
        [header.freeze()].into_iter().chain(cipher.seal((name, 0), body)).collect()
    }

    /// Returns the id of the document's key, and its body.
    pub(crate) fn open(&self, name: &str, mut bytes: Bytes) -> Result<(u64, Bytes), Unreadable> {
        if !bytes.starts_with(MAGIC) || bytes.len() < MAGIC.len() + 8 + SALT_BYTES {
            return Err(Unreadable::Corrupt("it has an unknown format".to_owned()));
        }
        bytes.advance(MAGIC.len());
        let (id, salt) = (bytes.get_u64(), bytes.split_to(SALT_BYTES));
        let master = self.0.iter().find(|(known, _)| *known == id).map(|(_, key)| key);
        if id != 0 && master.is_none() {
            return Err(Unreadable::UnknownKey(id));
        }
        let body = Cipher(master.map(|master| derive(master, &salt))).open((name, 0), bytes);
        Ok((id, body.map_err(Unreadable::Corrupt)?))
    }
}

fn hex_key(text: &str) -> Option<Key> {
    let digits: Vec<u32> = text.chars().map(|digit| digit.to_digit(16)).collect::<Option<_>>()?;
    let bytes: Vec<u8> =
        digits.chunks_exact(2).map(|pair| (pair[0] << 4 | pair[1]) as u8).collect();
    bytes.try_into().ok().filter(|_| digits.len() == 64)
}
