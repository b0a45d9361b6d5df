//! The fuzz target of this crate. See "Fuzzing" in `chaos-tests/README.md`.

use crate::core::declarations::Declarations;
use crate::core::documents::{Documents, Scope};
use crate::core::plan::Plan;
use crate::core::state::State;
use ottla_proto::v1;

/// Plans one or two declaration files, which are separated by `|`.
///
/// # Panics
/// An error does not name its file.
pub fn declarations(input: &[u8]) {
    if let Ok(Err(error)) = str::from_utf8(input).map(|texts| plan(&state(&[]), texts)) {
        assert!(["a:", "b:"].iter().any(|it| error.to_string().contains(it)), "{error}");
    }
}

/// Cluster `east`, with a topic and a queue `t`.
pub(crate) fn state(options: &[(&str, &str)]) -> State {
    let mut state = State::default();
    state.caller.header =
        Some(v1::ResponseHeader { cluster_id: "east".into(), ..Default::default() });
    let configs = options.iter().map(|it| (it.0.into(), it.1.into())).collect();
    state.topics.insert(
        "t".into(),
        v1::TopicSummary {
            name: "t".into(),
            partitions: 2,
            replication_factor: 3,
            configs,
            ..Default::default()
        },
    );
    let partitions =
        vec![v1::SharePartition { topic: "t".into(), ready: 3, unread: 4, ..Default::default() }];
    let options = Some(ottla_coordinator::share::GroupOptions::default().told());
    state.queues.insert(
        "t".into(),
        v1::DescribeShareGroupResponse { options, partitions, ..Default::default() },
    );
    state
}

/// `|` separates files. A secret's file exists if its name starts with `=`, and contains the rest.
pub(crate) fn plan(state: &State, texts: &str) -> anyhow::Result<Plan> {
    let mut documents = Documents::default();
    ["a", "b"]
        .iter()
        .zip(texts.split('|'))
        .try_for_each(|(name, text)| documents.add(name.as_ref(), text))?;
    Declarations::parse(
        &documents,
        documents.part_of(state.cluster_id())?,
        &Scope::default(),
        &|path| Ok(path.to_string_lossy().strip_prefix('=').map(str::to_owned)),
    )?
    .plan(state)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_corpus_passes() {
        for entry in std::fs::read_dir("../../chaos-tests/fuzz/corpus/declarations").unwrap() {
            super::declarations(&std::fs::read(entry.unwrap().path()).unwrap());
        }
    }
}
