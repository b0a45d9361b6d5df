//! Changes to the filters of a topic. A change applies from the end of each partition, so it does
//! not matter how far the queue has read ahead.

use ottla_filter::Filter;
use ottla_proto::{ApiError, Offset, v1};

/// The encoded size of a group's bindings, including those that only apply to its backlog.
pub const MAX_BINDINGS_BYTES: usize = 256 * 1024;

/// The filters in one request.
pub const MAX_FILTERS: usize = 1_000;

/// Where a partition's queue reads next, and where its log ends.
pub(crate) type Position = (Offset, Offset);

/// Applies a change to a topic's bindings. `before` is `None` if all its records are jobs, and
/// `positions` is empty if the topic is new to the group.
pub(crate) fn apply(
    before: Option<&v1::TopicBindings>,
    change: &v1::BindShareGroupRequest,
    positions: &[Position],
) -> Result<v1::TopicBindings, ApiError> {
    let everything = [v1::RecordFilter::default()];
    let old = before.map_or(&everything[..], |before| &before.filters);
    let removed = change.remove.iter().map(Filter::parse).collect::<Result<Vec<_>, _>>()?;
    let mut bound: Vec<(Filter, &v1::RecordFilter)> = Vec::new();
    // The first explicit filter replaces the implicit one.
    let keeps_old = !change.replace && (before.is_some() || change.add.is_empty());
    for (filter, is_old) in old
        .iter()
        .filter(|_| keeps_old)
        .map(|one| (one, true))
        .chain(change.add.iter().map(|one| (one, false)))
    {
        let parsed = Filter::parse(filter)?;
        if !(is_old && removed.contains(&parsed)) && bound.iter().all(|(known, _)| *known != parsed)
        {
            bound.push((parsed, filter));
        }
    }
    let filters: Vec<_> = bound.into_iter().map(|(_, filter)| filter.clone()).collect();

    let mut earlier = before.map_or_else(Vec::new, |before| before.earlier.clone());
    let until: Vec<_> = positions.iter().map(|(next, end)| *next.max(end)).collect();
    if filters != old && earlier.last().is_none_or(|last| last.until != until) {
        earlier.push(v1::EarlierBindings { filters: old.to_vec(), until });
    }
    earlier.retain(|one| one.until.iter().zip(positions).any(|(until, (next, _))| next < until));
    Ok(v1::TopicBindings { topic: change.topic.clone(), filters, earlier })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(keys: &[&str]) -> Vec<v1::RecordFilter> {
        keys.iter()
            .map(|key| v1::RecordFilter { key: Some((*key).into()), ..Default::default() })
            .collect()
    }

    fn change(add: &[&str], remove: &[&str]) -> v1::BindShareGroupRequest {
        v1::BindShareGroupRequest { add: keys(add), remove: keys(remove), ..Default::default() }
    }

    #[test]
    fn replaced_filters_are_kept_until_their_records_are_read() -> Result<(), ApiError> {
        let first = apply(None, &change(&["a", "a"], &[]), &[])?;
        assert_eq!((&first.filters, first.earlier.len()), (&keys(&["a"]), 0));
        let second = apply(Some(&first), &change(&["b"], &["a"]), &[(2, 5), (9, 7)])?;
        assert_eq!(
            second.earlier,
            [v1::EarlierBindings { filters: keys(&["a"]), until: vec![5, 9] }]
        );
        assert_eq!(
            apply(Some(&second), &change(&["b"], &["a"]), &[(2, 6), (9, 9)])?,
            second,
            "a retry"
        );
        let third = apply(Some(&second), &change(&[], &["b"]), &[(5, 5), (9, 9)])?;
        assert_eq!((third.filters.len(), third.earlier.len()), (0, 0));
        Ok(())
    }

    #[test]
    fn the_backlog_of_an_unbound_topic_stays() -> Result<(), ApiError> {
        let bound = apply(None, &change(&["a"], &[]), &[(0, 3)])?;
        assert_eq!(bound.earlier[0].filters, [v1::RecordFilter::default()]);
        assert_eq!(
            apply(None, &change(&[], &["a"]), &[(0, 3)])?.filters,
            [v1::RecordFilter::default()]
        );
        Ok(())
    }
}
