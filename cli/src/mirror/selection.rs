//! The flags that select a mirror's topics and groups, and limit its bandwidth.

use ottla_client::v1::MirrorOptions;

#[derive(clap::Args)]
pub(super) struct Selection {
    /// Copy topics whose whole name matches this regular expression, including topics created
    /// later. Repeatable. A new mirror copies all but internal topics by default.
    #[arg(long, alias = "topic", value_name = "REGEX", value_parser = pattern)]
    topics: Vec<String>,

    /// Skip topics that match. Repeatable.
    #[arg(long, value_name = "REGEX", value_parser = pattern)]
    exclude_topics: Vec<String>,

    /// Copy the offsets of consumer groups and queues that match. Repeatable. A new mirror copies
    /// all by default.
    #[arg(long, alias = "group", value_name = "REGEX", value_parser = pattern)]
    groups: Vec<String>,

    /// Skip groups that match. Repeatable.
    #[arg(long, value_name = "REGEX", value_parser = pattern)]
    exclude_groups: Vec<String>,
}

impl Selection {
    pub(super) fn is_empty(&self) -> bool {
        let lists = [&self.topics, &self.exclude_topics, &self.groups, &self.exclude_groups];
        lists.iter().all(|list| list.is_empty())
    }

    /// Replaces each list whose flag was given. An empty pattern stands for an empty list.
    pub(super) fn apply(&self, mut options: MirrorOptions) -> MirrorOptions {
        for (given, list) in [
            (&self.topics, &mut options.topics),
            (&self.exclude_topics, &mut options.exclude_topics),
            (&self.groups, &mut options.groups),
            (&self.exclude_groups, &mut options.exclude_groups),
        ] {
            if !given.is_empty() {
                *list = given.iter().filter(|pattern| !pattern.is_empty()).cloned().collect();
            }
        }
        options
    }
}

fn pattern(text: &str) -> Result<String, regex::Error> {
    regex::Regex::new(text).map(|_| text.to_owned())
}

/// Parses `--bytes-per-second`.
pub(super) fn bandwidth(text: &str) -> Result<u64, String> {
    let bytes = ottla_input::bytes(text.trim().trim_end_matches("/s"));
    bytes.ok_or_else(|| format!("expected {}", ottla_input::A_SIZE))
}
