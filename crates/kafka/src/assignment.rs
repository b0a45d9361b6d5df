//! What members of a classic group want to read, and are to read, as Kafka's consumers write it
//! to each other (`ConsumerProtocolSubscription`, `ConsumerProtocolAssignment`). A coordinator
//! reads it only to describe a group, or to migrate it between protocols.

use crate::{Malformed, Reader, Wire, Writer};
use bytes::Bytes;

structures! {
    /// What follows in later versions is not read.
    ConsumerSubscription {
        version: i16,
        topics: Vec<String>,
    }
    /// A subscription with all its fields. Later versions only append fields.
    ConsumerMetadata {
        version: i16,
        topics: Vec<String>,
        user_data: Option<Bytes>,
        owned: Vec<AssignedTopic> [1..],
        generation: i32 [2..] = -1,
        rack: Option<String> [3..],
    }
    ConsumerAssignment {
        version: i16,
        topics: Vec<AssignedTopic>,
        user_data: Option<Bytes>,
    }
    AssignedTopic {
        name: String,
        partitions: Vec<i32>,
    }
}

impl ConsumerSubscription {
    /// # Errors
    /// It is another protocol's, or none.
    pub fn decode(bytes: Bytes) -> Result<Self, Malformed> {
        Self::read(&mut Reader::new(bytes, 0, false))
    }
}

impl ConsumerMetadata {
    /// # Errors
    /// The bytes are not a subscription of the version that they start with.
    pub fn decode(bytes: Bytes) -> Result<Self, Malformed> {
        let version = i16::from_be_bytes(Reader::new(bytes.clone(), 0, false).fixed()?);
        Self::read(&mut Reader::new(bytes, version, false))
    }

    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut to = Writer::new(self.version, false);
        self.write(&mut to);
        to.pieces().concat().into()
    }
}

impl ConsumerAssignment {
    /// # Errors
    /// It is another protocol's, or none.
    pub fn decode(bytes: Bytes) -> Result<Self, Malformed> {
        Self::read(&mut Reader::new(bytes, 0, false))
    }

    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut to = Writer::new(0, false);
        self.write(&mut to);
        to.pieces().concat().into()
    }
}
