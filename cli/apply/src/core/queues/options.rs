//! The options of a queue, by the names of their flags.

use crate::core::node::Node;
use crate::core::state::Options;
use anyhow::Result;
use ottla_coordinator::share::GroupOptions;
use ottla_metadata::controller::check_topic_name;
use ottla_proto::v1::{Overflow, ShareGroupOptions};

/// Each row is a key, its field, its parser and its printer.
macro_rules! options {
    ($($key:literal, $field:ident, $parse:expr, $show:expr;)*) => {
        pub(super) const KEYS: &[&str] = &[$($key),*];

        pub(super) fn parse(node: &Node) -> Result<ShareGroupOptions> {
            let mut all = ShareGroupOptions::default();
            $(if let Some(value) = node.get($key) {
                all.$field = Some($parse(value)?);
                GroupOptions::of(&all).map_err(|it| out_of_range(value, &it))?;
            })*
            Ok(all)
        }

        /// Returns the options that are set, as text.
#[must_use]
pub fn shown(options: &ShareGroupOptions) -> Options {
            let ShareGroupOptions { $($field),* } = options.clone();
            let all = [$(($key, $field.map($show))),*];
            all.into_iter().filter_map(|(key, it)| Some((key.to_owned(), it?))).collect()
        }
    };
}

options! {
    "lease", lease_ms, duration, time;
    "max_deliveries", max_deliveries, count, plain;
    "first_pause", first_pause_ms, duration, time;
    "longest_pause", longest_pause_ms, duration, time;
    "ordered", ordered, Node::flag, plain;
    "priorities", priorities, Node::flag, plain;
    "priority_step", priority_step_ms, duration, time;
    "ttl", ttl_ms, duration, time;
    "max_length", max_length, count, plain;
    "overflow", overflow, overflow,
        |it| plain(if it == Overflow::DeadLetter as i32 { "dead-letter" } else { "reject" });
    "idle_timeout", idle_timeout_ms, duration, time;
    "repeat_window", repeat_window_ms, duration, time;
    "dead_letters", dead_letter_topic, topic, |it| if it.is_empty() { plain("none") } else { it };
    "keep", keep_ms, duration, time;
    "begin", begins_at_end, begin, |it| plain(if it { "end" } else { "start" });
    "begin_within", begin_within_ms, duration, time;
}

/// Restates a node's error, `FIELD VALUE is not between MIN and MAX`, as the option's key and its range
/// with units.
#[must_use]
pub fn queue_option_range(message: &str) -> Option<(&str, String)> {
    let (subject, range) = message.split_once(" is not between ")?;
    let (field, (min, max)) = (subject.rsplit(' ').nth(1)?, range.split_once(" and ")?);
    let bound = |text: &str| {
        text.parse::<u64>().ok().map(|it| if field.ends_with("_ms") { time(it) } else { plain(it) })
    };
    Some((field.trim_end_matches("_ms"), format!("between {} and {}", bound(min)?, bound(max)?)))
}

fn out_of_range(node: &Node, message: &str) -> anyhow::Error {
    queue_option_range(message).map_or_else(|| node.at.error(message), |it| node.expected(it.1))
}

/// The key does not name a unit, so the value must.
fn duration<T: TryFrom<u64>>(node: &Node) -> Result<T> {
    let text = node.text()?;
    let ms = ottla_input::millis(&text).filter(|ms| *ms == 0 || text.contains(char::is_alphabetic));
    ms.ok_or_else(|| node.expected("a time with a unit, such as \"30s\" or \"7d\""))?
        .try_into()
        .map_err(|_| node.expected("shorter"))
}

fn count(node: &Node) -> Result<u32> {
    node.number(0)
}

fn overflow(node: &Node) -> Result<i32> {
    Ok(if node.word(&["reject", "dead-letter"])? == "reject" {
        Overflow::Reject
    } else {
        Overflow::DeadLetter
    }
    .into())
}

fn begin(node: &Node) -> Result<bool> {
    Ok(node.word(&["start", "end"])? == "end")
}

fn topic(node: &Node) -> Result<String> {
    let name = node.text()?;
    check_topic_name(&name).map_err(|it| node.at.error(it.message))?;
    Ok(if name == "none" { String::new() } else { name })
}

fn time(ms: impl Into<u64>) -> String {
    ottla_input::length(ms.into())
}

fn plain(value: impl ToString) -> String {
    value.to_string()
}

/// Valid options as a node would describe them.
pub(super) fn in_force(options: &ShareGroupOptions, has_push: bool) -> ShareGroupOptions {
    GroupOptions::in_force(options.clone(), has_push).unwrap_or_default().told()
}

pub(super) fn without_defaults(options: &ShareGroupOptions, has_push: bool) -> Options {
    let (mut all, defaults) =
        (shown(options), shown(&in_force(&ShareGroupOptions::default(), has_push)));
    all.retain(|key, value| defaults.get(key) != Some(value));
    all
}

/// The length at which the queue overflows in this way.
pub(super) fn limit(options: &ShareGroupOptions, overflow: Overflow) -> u64 {
    if options.overflow() == overflow { options.max_length().into() } else { 0 }
}

/// Sentences that end with a number of jobs.
pub(super) fn impacts(
    old: &ShareGroupOptions,
    new: &ShareGroupOptions,
) -> impl Iterator<Item = &'static str> {
    let tightens = |value: fn(&ShareGroupOptions) -> u64| {
        value(new) > 0 && !(1..=value(new)).contains(&value(old))
    };
    let discards = |it: &ShareGroupOptions| it.dead_letter_topic.as_deref() == Some("");
    let all = [
        (tightens(|it| it.ttl_ms()), "ttl can make dead letters of"),
        (tightens(|it| limit(it, Overflow::DeadLetter)), "max_length can make dead letters of"),
        (tightens(|it| it.idle_timeout_ms()), "idle_timeout can delete the queue with"),
        (new.keep_ms < old.keep_ms, "a shorter keep lets retention delete any of"),
        (new.repeat_window_ms > old.repeat_window_ms, "repeat_window drops the duplicates among"),
        (
            discards(new) && (!discards(old) || new.max_deliveries < old.max_deliveries),
            "discards the dead letters of",
        ),
    ];
    all.into_iter().filter_map(|(applies, text)| applies.then_some(text))
}
