//! Warns if coordinator state survives fewer damaged nodes than the topics that depend on it.

use ottla_metadata::image::Image;
use ottla_proto::is_internal_topic;

pub(super) fn warning(image: &Image) -> Option<String> {
    describe(image.topics.values().map(|topic| (topic.name.as_str(), image.fault_tolerance(topic))))
}

/// Takes each topic's name, and the number of damaged nodes that it survives.
fn describe<'a>(topics: impl Iterator<Item = (&'a str, usize)>) -> Option<String> {
    let (internal, others): (Vec<_>, Vec<_>) = topics.partition(|it| is_internal_topic(it.0));
    let best = others.iter().map(|it| it.1).max()?;
    let weaker = Vec::from_iter(internal.iter().filter(|it| it.1 < best).map(|it| it.0));
    let (names, replicas, min_isr) = (weaker.join(", "), 2 * best + 1, best + 1);
    (!weaker.is_empty()).then(|| {
        format!(
            "internal topics survive fewer damaged nodes than other topics: use `ottla topic alter` \
             to give {names} {replicas} replicas and min.insync.replicas={min_isr}"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_proto::{GROUPS_TOPIC, SHARES_TOPIC};

    #[test]
    fn only_weaker_internal_topics_are_named() {
        let with = |orders| {
            describe(
                [("orders", orders), ("logs", 0), (GROUPS_TOPIC, 1), (SHARES_TOPIC, 2)].into_iter(),
            )
        };
        assert_eq!(with(1), None);
        let advice = "give __consumer_offsets 5 replicas and min.insync.replicas=3";
        assert!(with(2).is_some_and(|text| text.ends_with(advice)));
    }
}
