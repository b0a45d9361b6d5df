//! Which topics and groups a mirror copies.

use ottla_metadata::records::MirrorOptions;
use ottla_proto::{ApiError, check_started_at, is_internal_topic};
use regex::{RegexSet, RegexSetBuilder};

const MAX_PATTERNS_BYTES: usize = 64 * 1024;
const MAX_COMPILED_BYTES: usize = 4 * 1024 * 1024;

pub(crate) struct Selection {
    topics: Patterns,
    groups: Patterns,
}

struct Patterns {
    include: RegexSet,
    exclude: RegexSet,
}

impl Selection {
    pub(crate) fn new(options: &MirrorOptions) -> Result<Self, ApiError> {
        let patterns = |include, exclude| {
            Ok::<_, ApiError>(Patterns { include: compile(include)?, exclude: compile(exclude)? })
        };
        Ok(Self {
            topics: patterns(&options.topics, &options.exclude_topics)?,
            groups: patterns(&options.groups, &options.exclude_groups)?,
        })
    }

    pub(crate) fn has_topic(&self, name: &str) -> bool {
        // The records of any selected topic may need it.
        if name == ottla_proto::SCHEMAS_TOPIC {
            return !self.topics.exclude.is_match(name);
        }
        // Services such as MSK write their own topics continuously.
        let is_service_topic = self.topics.include.is_empty() && name.starts_with("__");
        !is_service_topic && !is_internal_topic(name) && self.topics.matches(name)
    }

    pub(crate) fn has_group(&self, name: &str) -> bool {
        self.groups.matches(name)
    }
}

impl Patterns {
    fn matches(&self, name: &str) -> bool {
        check_started_at(name).is_none()
            && (self.include.is_empty() || self.include.is_match(name))
            && !self.exclude.is_match(name)
    }
}

fn compile(patterns: &[String]) -> Result<RegexSet, ApiError> {
    if patterns.iter().map(|pattern| pattern.len() + 1).sum::<usize>() > MAX_PATTERNS_BYTES {
        return Err(ApiError::invalid(format!("the patterns exceed {MAX_PATTERNS_BYTES} bytes")));
    }
    let build = |patterns: Vec<String>| {
        let set = RegexSetBuilder::new(patterns).size_limit(MAX_COMPILED_BYTES).build();
        set.map_err(|error| ApiError::invalid(format!("invalid pattern: {error}")))
    };
    // Unanchored first, so that an error quotes the user's text, and `a)|(b` cannot escape.
    build(patterns.to_vec())?;
    build(patterns.iter().map(|pattern| format!("^(?:{pattern})$")).collect())
}
