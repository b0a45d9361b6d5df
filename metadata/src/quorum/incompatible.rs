//! Metadata of a newer release, which this one cannot read.
//!
//! An entry with such a record is stored and replicated unchanged. The node stops when the
//! entry is *committed* and has to be applied: all of it or nothing. The same holds for
//! snapshots and the applied image, which is not rebuilt in this case. So its disk is
//! unchanged, and a release that reads the record continues from there.

use crate::image::Image;
use crate::records::{DecodeError, FeatureLevel, FeatureLevels, MetadataRecord};
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::io;

/// Why this node cannot continue with the cluster's metadata.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Incompatible {
    /// A record that only another release can read.
    #[error("{place}: {error}")]
    Record {
        /// Where the record is.
        place: String,
        /// The decoder's error.
        error: DecodeError,
    },
    /// The cluster's feature level is outside the range that this release supports.
    #[error(
        "{place}: the cluster is at feature level {finalised}, and this release supports \
         {supported}"
    )]
    Level {
        /// Where the level was found.
        place: String,
        /// The cluster's level.
        finalised: FeatureLevel,
        /// The levels that this release supports.
        supported: FeatureLevels,
    },
    /// An entry or a snapshot belongs to another history.
    #[error("{0} does not continue the metadata that this node has applied")]
    History(String),
}

impl Incompatible {
    /// Extracts the incompatibility from an error, if that is its cause.
    pub(crate) fn within(error: &io::Error) -> Option<Self> {
        error.get_ref()?.downcast_ref::<Self>().cloned()
    }

    /// Checks that this release supports the image's feature level.
    pub(crate) fn check(image: &Image, supported: FeatureLevels, place: &str) -> Result<(), Self> {
        let finalised = image.feature_level;
        if supported.contains(finalised) {
            return Ok(());
        }
        Err(Self::Level { place: place.to_owned(), finalised, supported })
    }
}

impl From<Incompatible> for io::Error {
    fn from(incompatible: Incompatible) -> Self {
        Self::new(io::ErrorKind::Unsupported, incompatible)
    }
}

/// A record in an entry or snapshot. One of a version that this release cannot read is kept
/// unchanged: it matters only once its entry is committed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "nearly every fact is a known one")]
pub(crate) enum Fact {
    Known(MetadataRecord),
    Unknown { version: u8, bytes: Vec<u8> },
}

impl Fact {
    /// The record, or an error if this release cannot read it.
    pub(crate) fn read(&self, place: &dyn fmt::Display) -> Result<&MetadataRecord, Incompatible> {
        match self {
            Self::Known(record) => Ok(record),
            Self::Unknown { version, .. } => {
                let error = DecodeError::UnknownVersion { found: *version };
                Err(Incompatible::Record { place: place.to_string(), error })
            }
        }
    }
}

impl Serialize for Fact {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Known(record) => serializer.serialize_bytes(&record.encode()),
            Self::Unknown { bytes, .. } => serializer.serialize_bytes(bytes),
        }
    }
}

impl<'de> Deserialize<'de> for Fact {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_bytes(FactVisitor)
    }
}

struct FactVisitor;

impl Visitor<'_> for FactVisitor {
    type Value = Fact;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the bytes of a metadata record")
    }

    fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Fact, E> {
        match MetadataRecord::decode(bytes) {
            Ok(record) => Ok(Fact::Known(record)),
            Err(DecodeError::UnknownVersion { found }) => {
                Ok(Fact::Unknown { version: found, bytes: bytes.to_vec() })
            }
            Err(error) => Err(E::custom(error)),
        }
    }
}
