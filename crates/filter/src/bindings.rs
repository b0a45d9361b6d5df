//! The filters that select a queue's jobs in one topic, by offset.

use crate::query::{Query, Source};
use crate::{Filter, FilterError, Match, Message, RecordIndex};
use ottla_proto::headers::replayed_for;
use ottla_proto::{Offset, v1};

/// Compiled [`v1::TopicBindings`].
#[derive(Debug)]
pub struct Bindings {
    topic: String,
    /// Oldest first, each with the offset at which it ends in each partition.
    earlier: Vec<(Vec<Offset>, Vec<Filter>)>,
    current: Vec<Filter>,
    query: Query,
}

impl Bindings {
    /// # Errors
    /// A filter is invalid.
    pub fn parse(bindings: &v1::TopicBindings) -> Result<Self, FilterError> {
        let parse = |filters: &[v1::RecordFilter]| {
            filters.iter().map(Filter::parse).collect::<Result<Vec<_>, _>>()
        };
        let earlier =
            bindings.earlier.iter().map(|one| Ok((one.until.clone(), parse(&one.filters)?)));
        let earlier = earlier.collect::<Result<Vec<_>, _>>()?;
        let current = parse(&bindings.filters)?;
        let filters = earlier.iter().flat_map(|(_, filters)| filters).chain(&current);
        // Every query needs this column, so it is built before others use up the index's budget.
        let replayed = Query::Lookup(Source::Replayed, Vec::new());
        let query = Query::any(std::iter::once(replayed).chain(filters.map(Filter::query)));
        Ok(Self { topic: bindings.topic.clone(), earlier, current, query })
    }

    /// Returns ascending, distinct positions in `records`, such that [`Self::matches`] returns
    /// [`Match::No`] for every other record. `None` means that all records must be matched.
    ///
    /// All calls with the same index must pass the same records.
    #[must_use]
    pub fn candidates<M: Message>(&self, index: &RecordIndex, records: &[M]) -> Option<Vec<u32>> {
        index.candidates(&self.query, records)
    }

    /// See [`Filter::reads_values`].
    #[must_use]
    pub fn reads_values(&self) -> bool {
        let earlier = self.earlier.iter().flat_map(|(_, filters)| filters);
        earlier.chain(&self.current).any(Filter::reads_values)
    }

    /// Matches a record with the filters that were bound when it was written. A redriven job has
    /// been routed before, and always matches.
    #[must_use]
    pub fn matches(&self, partition: u32, offset: Offset, record: &impl Message) -> Match {
        let covers =
            |until: &[Offset]| until.get(partition as usize).is_some_and(|end| offset < *end);
        let earlier = self.earlier.iter().find(|(until, _)| covers(until));
        let mut result = Match::No;
        for filter in earlier.map_or(&self.current, |(_, filters)| filters) {
            result = result.max(filter.matches(record));
            if result == Match::Yes {
                return result;
            }
        }
        if replayed_for(&self.topic, |name| record.header(name).flatten()).is_some() {
            Match::Yes
        } else {
            result
        }
    }
}
