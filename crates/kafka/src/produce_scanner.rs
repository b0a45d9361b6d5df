//! Reads a Produce request one partition at a time, so that it need not be in memory as a whole.

use crate::messages::ProduceRequest;
use crate::{Malformed, Reader, Request as _, RequestHeader, Wire as _};
use bytes::Bytes;

/// A position in a Produce request. Each step consumes fields from the front of a window onto the
/// unread bytes. The caller consumes the records between steps.
#[derive(Debug)]
pub struct ProduceScanner {
    version: i16,
    topics_left: usize,
    partitions_left: usize,
    /// The topic of the previous partition.
    topic: Option<(String, [u8; 16])>,
}

/// The fields before a partition's records.
#[derive(Debug, PartialEq, Eq)]
pub struct ScannedPartition {
    pub topic: String,
    pub topic_id: [u8; 16],
    pub index: i32,
    /// `None` if the records are null.
    pub records_len: Option<usize>,
}

impl ProduceScanner {
    /// Reads the fields that follow the header. Returns them as a request without topics.
    ///
    /// # Errors
    /// It is no supported Produce request, or the fields are malformed or exceed the window.
    pub fn start(
        header: &RequestHeader,
        window: &mut Bytes,
    ) -> Result<(Self, ProduceRequest), Malformed> {
        let (api, api_key, version) = (ProduceRequest::API, header.api_key, header.version);
        if api_key != api.key || !api.versions.contains(&version) {
            return Err(Malformed::Unknown { api_key, version });
        }
        let mut from = reader(window, version);
        let transactional_id = if version >= 3 { Option::read(&mut from)? } else { None };
        let (acks, timeout_ms) = (i16::read(&mut from)?, i32::read(&mut from)?);
        let topics_left = count(&mut from)?;
        *window = from.rest();
        let request = ProduceRequest { transactional_id, acks, timeout_ms, topics: Vec::new() };
        Ok((Self { version, topics_left, partitions_left: 0, topic: None }, request))
    }

    /// Reads up to the records of the next partition. Returns `None` after the last; the rest of the
    /// request can then be ignored.
    ///
    /// # Errors
    /// The fields are malformed or exceed the window.
    pub fn next_partition(
        &mut self,
        window: &mut Bytes,
    ) -> Result<Option<ScannedPartition>, Malformed> {
        let mut from = reader(window, self.version);
        if self.topic.is_some() {
            // Those of the previous partition.
            from.skip_tags()?;
        }
        while self.partitions_left == 0 {
            if self.topic.take().is_some() {
                from.skip_tags()?;
            }
            if self.topics_left == 0 {
                return Ok(None);
            }
            self.topics_left -= 1;
            self.topic = Some(match self.version > ProduceRequest::API.newest_by_name() {
                true => (String::new(), from.fixed()?),
                false => (String::read(&mut from)?, [0; 16]),
            });
            self.partitions_left = count(&mut from)?;
        }
        self.partitions_left -= 1;
        let (index, records_len) = (i32::read(&mut from)?, from.length(false)?);
        *window = from.rest();
        Ok(self.topic.clone().map(|(topic, topic_id)| ScannedPartition {
            topic,
            topic_id,
            index,
            records_len,
        }))
    }
}

fn reader(window: &Bytes, version: i16) -> Reader {
    Reader::new(window.clone(), version, ProduceRequest::API.is_flexible(version))
}

/// Reads the length of an array.
fn count(from: &mut Reader) -> Result<usize, Malformed> {
    from.length(false)?.ok_or(Malformed::Null)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::{ProducePartition, ProduceTopic};
    use crate::{encode_request, header};

    #[test]
    fn finds_the_partitions_of_every_version() {
        let expected = [("a", 0, Some("one")), ("a", 1, None), ("b", 5, Some("three"))]
            .map(|(topic, index, records)| (topic.to_owned(), index, records.map(Bytes::from)));
        let topic = |name: &str| {
            let of_topic = expected.iter().filter(|(topic, ..)| topic == name).cloned();
            let partitions =
                of_topic.map(|(_, index, records)| ProducePartition { index, records });
            ProduceTopic {
                name: name.to_owned(),
                partitions: partitions.collect(),
                topic_id: [name.as_bytes()[0]; 16],
            }
        };
        for version in ProduceRequest::API.versions {
            let transactional_id = (version >= 3).then(|| "id".to_owned());
            let fields =
                ProduceRequest { transactional_id, acks: -1, timeout_ms: 9, topics: Vec::new() };
            let topics = vec![topic("a"), topic("empty"), topic("b")];
            let frame = encode_request(7, version, &ProduceRequest { topics, ..fields.clone() });
            let (header, mut body) = header(Bytes::from(frame).slice(4..)).expect("a header");
            let (mut scanner, scanned) = ProduceScanner::start(&header, &mut body).expect("starts");
            assert_eq!(scanned, fields);
            let mut found = Vec::new();
            while let Some(one) = scanner.next_partition(&mut body).expect("well-formed") {
                let topic =
                    if version < 13 { one.topic } else { char::from(one.topic_id[0]).into() };
                found.push((topic, one.index, one.records_len.map(|len| body.split_to(len))));
            }
            assert_eq!(found, expected, "version {version}");
        }
    }
}
