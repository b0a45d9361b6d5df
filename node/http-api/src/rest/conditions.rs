//! The preconditions of RFC 9110. An entity tag is a key's version and the ID of its topic.

use bytes::Bytes;
use http::header::{IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE};
use http::{HeaderMap, HeaderName};
use ottla_proto::conflict::{CONDITION, CURRENT_VERSION};
use ottla_proto::v1::{ErrorReason, ReadKeyResponse};
use ottla_proto::{ApiError, Offset, TopicId};

pub(super) const HEADERS: [HeaderName; 3] = [IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE];

pub(super) fn entity_tag(version: Offset, topic_id: &[u8]) -> String {
    let topic = TopicId::from_wire(topic_id).map(|it| it.to_string()).unwrap_or_default();
    format!("\"{version}@{topic}\"")
}

enum Tag {
    Any,
    /// The topic's ID is optional, and empty without it.
    Version {
        version: Offset,
        topic_id: Bytes,
        is_weak: bool,
    },
    /// Well-formed, but not one of ours.
    Foreign,
}

impl Tag {
    /// Also returns the rest of the text.
    fn parse(text: &str) -> Option<(Self, &str)> {
        if let Some(rest) = text.strip_prefix('*') {
            return Some((Self::Any, rest));
        }
        let weak = text.strip_prefix("W/");
        let (opaque, rest) = weak.unwrap_or(text).strip_prefix('"')?.split_once('"')?;
        let (version, topic_id) = match opaque.split_once('@') {
            Some((version, topic)) => {
                (version, topic.parse::<TopicId>().ok().map(|it| it.to_wire().into()))
            }
            None => (opaque, Some(Bytes::new())),
        };
        let known =
            |(version, topic_id)| Self::Version { version, topic_id, is_weak: weak.is_some() };
        Some((version.parse().ok().zip(topic_id).map_or(Self::Foreign, known), rest))
    }

    fn is_weak(&self) -> bool {
        matches!(self, Self::Version { is_weak: true, .. })
    }

    fn matches(&self, page: &ReadKeyResponse, exists: bool) -> bool {
        match self {
            Self::Any => exists,
            Self::Version { version, topic_id, .. } => {
                page.version == Some(*version)
                    && (topic_id.is_empty() || *topic_id == page.topic_id)
            }
            Self::Foreign => false,
        }
    }
}

fn parse_list(headers: &HeaderMap, name: &HeaderName) -> Result<Vec<Tag>, ApiError> {
    let malformed =
        || ApiError::invalid(format!("`{name}` takes `*`, ETags, or versions in quotes"));
    let mut tags = Vec::new();
    for value in headers.get_all(name) {
        let mut rest = value.to_str().map_err(|_| malformed())?.trim_matches([',', ' ', '\t']);
        loop {
            let (tag, after) = Tag::parse(rest).ok_or_else(malformed)?;
            tags.push(tag);
            if after.is_empty() {
                break;
            }
            rest = after
                .trim_start()
                .strip_prefix(',')
                .ok_or_else(malformed)?
                .trim_start_matches([',', ' ', '\t']);
        }
    }
    Ok(tags)
}

/// An empty list stands for an absent header.
pub(super) struct Conditions {
    if_match: Vec<Tag>,
    if_none_match: Vec<Tag>,
}

impl Conditions {
    pub(super) fn of_read(headers: &HeaderMap) -> Result<Self, ApiError> {
        // A malformed tag matches nothing, so the full response is right.
        let if_none_match = parse_list(headers, &IF_NONE_MATCH).unwrap_or_default();
        Ok(Self { if_match: parse_list(headers, &IF_MATCH)?, if_none_match })
    }

    /// Returns `None` for an unconditional write.
    pub(super) fn of_write(headers: &HeaderMap) -> Result<Option<Self>, ApiError> {
        let (if_match, if_none_match) =
            (parse_list(headers, &IF_MATCH)?, parse_list(headers, &IF_NONE_MATCH)?);
        if if_match.is_empty() && headers.contains_key(IF_UNMODIFIED_SINCE) {
            return Err(ApiError::invalid(
                "`If-Unmodified-Since` is not supported: use `If-Match`",
            ));
        }
        Ok((if_match.len() + if_none_match.len() > 0).then_some(Self { if_match, if_none_match }))
    }

    /// The version and topic ID, if only one satisfies a write. `recreates`: a deleted key is absent.
    pub(super) fn exact(&self, recreates: bool) -> Option<(Option<Offset>, Bytes)> {
        match (&self.if_match[..], &self.if_none_match[..]) {
            ([Tag::Version { version, topic_id, is_weak: false }], []) => {
                Some((Some(*version), topic_id.clone()))
            }
            ([], [Tag::Any]) if !recreates => Some((None, Bytes::new())),
            _ => None,
        }
    }

    /// Fails unless `If-Match` holds.
    pub(super) fn check_match(&self, page: &ReadKeyResponse, exists: bool) -> Result<(), ApiError> {
        let matching = || self.if_match.iter().filter(|it| it.matches(page, exists));
        if self.if_match.is_empty() || matching().any(|it| !it.is_weak()) {
            return Ok(());
        }
        Err(conflict(
            page,
            match matching().next() {
                Some(_) => {
                    "a weak ETag never satisfies `If-Match`. A compressing proxy may have added `W/`: \
                        send the record's offset in quotes instead"
                }
                None => "`If-Match` does not match the key",
            },
        ))
    }

    /// Whether `If-None-Match` names the current state.
    pub(super) fn excludes(&self, page: &ReadKeyResponse, exists: bool) -> bool {
        self.if_none_match.iter().any(|it| it.matches(page, exists))
    }
}

pub(super) fn conflict(page: &ReadKeyResponse, message: &str) -> ApiError {
    let error = ApiError::new(ErrorReason::ConditionFailed, message).with(CONDITION, 0);
    page.version.into_iter().fold(error, |error, version| error.with(CURRENT_VERSION, version))
}
