//! What members of a classic group want to read, and are to read, as Kafka's consumers write it
//! to each other (`ConsumerProtocolSubscription`, `ConsumerProtocolAssignment`). A coordinator
//! only passes it on; people want to see it.

use crate::{Malformed, Reader, Wire, Writer};
use bytes::Bytes;

structures! {
    /// What follows in later versions is not read.
    ConsumerSubscription {
        version: i16,
        topics: Vec<String>,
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
