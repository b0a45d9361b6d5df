//! The message indexes with which a record selects one of a file's messages.

use super::types::{Message, Origin, Types};
use anyhow::{Context as _, ensure};
use prost::encoding::{decode_varint, encode_varint};

/// Serializers disagree on whether indexes count map entries. In order of preference, they count:
/// the messages in the registered text (Java), all (Python and Go), or no entries (JavaScript).
const NUMBERINGS: [fn(&Message) -> bool; 3] =
    [|it| it.origin != Origin::Map, |_| true, |it| !it.is_map_entry];

/// The messages of one scope, in each numbering.
type Scope = [Vec<usize>; 3];

pub(super) struct MessageIndexes {
    file: Scope,
    messages: Vec<Scope>,
}

impl MessageIndexes {
    pub(super) fn new(types: &Types) -> Self {
        let scope = |all: &[usize]| {
            NUMBERINGS.map(|counts| {
                all.iter().copied().filter(|it| counts(&types.messages[*it])).collect()
            })
        };
        let messages = types.messages.iter().map(|it| scope(&it.nested)).collect();
        Self { file: scope(&types.selectable), messages }
    }

    /// Consumes the indexes. Returns the preferred message, and the others that they may mean.
    pub(super) fn read(
        &self,
        types: &Types,
        bytes: &mut &[u8],
    ) -> Result<(usize, impl Iterator<Item = usize> + use<>), &'static str> {
        let mut read = || {
            let zigzag = decode_varint(bytes).ok().filter(|it| it % 2 == 0);
            zigzag
                .and_then(|it| usize::try_from(it / 2).ok())
                .ok_or("the message indexes are invalid")
        };
        // An empty list stands for the first message.
        let count = read()?;
        let first = if count == 0 { 0 } else { read()? };
        let mut selected = self.file.each_ref().map(|it| it.get(first).copied());
        for _ in 1..count {
            let index = read()?;
            for (numbering, message) in selected.iter_mut().enumerate() {
                *message = message.and_then(|it| self.messages[it][numbering].get(index).copied());
            }
        }
        let selected = selected.map(|it| it.filter(|it| !types.messages[*it].is_map_entry));
        let mut selected = selected.into_iter().flatten();
        let preferred =
            selected.next().ok_or("the schema has no message with the record's index")?;
        Ok((preferred, selected.filter(move |it| *it != preferred)))
    }

    /// Returns the named message, or else the first, and its encoded indexes.
    pub(super) fn write(
        &self,
        types: &Types,
        name: Option<&str>,
    ) -> anyhow::Result<(usize, Vec<u8>)> {
        let mut path = Vec::new();
        let name = name.map(|it| it.trim_start_matches('.'));
        ensure!(!types.selectable.is_empty(), "the schema has no message");
        let message = self.search(&self.file, &mut path, &|index| {
            let it = &types.messages[index];
            !it.is_map_entry
                && name.is_none_or(|name| name == it.full_name() || name == it.local_name())
        });
        let message = message
            .with_context(|| format!("the schema has no message {}", name.unwrap_or_default()))?;
        if path != [0] {
            path.push(path.len());
        }
        let mut bytes = Vec::new();
        path.iter().rev().for_each(|it| encode_varint(*it as u64 * 2, &mut bytes));
        Ok((message, bytes))
    }

    /// Appends the indexes of the first match to `path`, innermost first.
    fn search(
        &self,
        scope: &Scope,
        path: &mut Vec<usize>,
        matches: &impl Fn(usize) -> bool,
    ) -> Option<usize> {
        scope[0].iter().enumerate().find_map(|(index, &message)| {
            let found = if matches(message) {
                message
            } else {
                self.search(&self.messages[message], path, matches)?
            };
            path.push(index);
            Some(found)
        })
    }
}
