//! Compares `allOf`, `anyOf` and `oneOf`.

use super::{Comparison, same_form};
use crate::json_schema::shape::{Combination, Combinator, Form, Shape};
use foldhash::{HashMap, HashSet};

/// Assigns each member of the shorter list its own compatible member of the longer list.
struct Matching<'a> {
    reader: &'a [Shape],
    writer: &'a [Shape],
    /// For each member of the longer list, its partner in the shorter one.
    partners: Vec<Option<usize>>,
    verdicts: HashMap<(usize, usize), bool>,
}

impl<'a> Matching<'a> {
    /// Returns the reader's member and the writer's.
    fn pair(&self, short: usize, long: usize) -> (&'a Shape, &'a Shape) {
        if self.reader.len() < self.writer.len() {
            (&self.reader[short], &self.writer[long])
        } else {
            (&self.reader[long], &self.writer[short])
        }
    }
}

impl<'a> Comparison<'a> {
    /// Where only one side is a combination, one alternative of the reader or one conjunct of the
    /// writer suffices.
    pub(super) fn accepts_through_member(&mut self, reader: &'a Shape, writer: &'a Shape) -> bool {
        match (&reader.form, &writer.form) {
            (Form::Combined(list), _) if list.single || list.combinator != Combinator::All => {
                list.members.iter().any(|member| self.accepts(member, writer))
            }
            (_, Form::Combined(list)) if list.single || list.combinator == Combinator::All => {
                list.members.iter().any(|member| self.accepts(reader, member))
            }
            _ => false,
        }
    }

    pub(super) fn combinations(&mut self, reader: &'a Combination, writer: &'a Combination) {
        use Combinator::{All, Any, One};
        let comparable = match (reader.combinator, writer.combinator) {
            (Any, _) | (All, All) | (One, One) => true,
            (One, All) => reader.single || writer.single,
            (One, Any) => writer.single,
            (All, _) => reader.single && writer.single,
        };
        let growth = reader.members.len().cmp(&writer.members.len());
        let (kind, remedy) = if !comparable {
            ("COMBINED_TYPE_CHANGED", "keep the combination, or use anyOf in the reader schema")
        } else if growth.is_gt() && reader.combinator == All {
            ("PRODUCT_TYPE_EXTENDED", "give the reader schema no constraint that the writer lacks")
        } else if growth.is_lt() && writer.combinator != All {
            ("SUM_TYPE_NARROWED", "list every alternative of the writer in the reader schema")
        } else {
            return self.members(&reader.members, &writer.members);
        };
        let (reader, writer) = (reader.describe(), writer.describe());
        let reason =
            format_args!("the reader schema has {reader}, but the writer schema has {writer}");
        self.report(kind, reason, remedy);
    }

    fn members(&mut self, reader: &'a [Shape], writer: &'a [Shape]) {
        let partners = vec![None; reader.len().max(writer.len())];
        let mut matching = Matching { reader, writer, partners, verdicts: HashMap::default() };
        let mut unmatched = None;
        for short in 0..reader.len().min(writer.len()) {
            if !self.assign(&mut matching, short, &mut HashSet::default()) {
                unmatched.get_or_insert(short);
                if !self.is_reporting() {
                    break;
                }
            }
        }
        let Some(short) = unmatched else { return };
        // An unassigned member of the same form is probably the one that was edited. Its problems
        // name the field and the remedy, so they come first.
        let mut free = (0..matching.partners.len())
            .filter(|long| matching.partners[*long].is_none())
            .map(|long| matching.pair(short, long));
        let is_similar = |(reader, writer): &(&'a Shape, &'a Shape)| {
            let (reader, writer) = self.resolve(reader, writer);
            same_form(reader, writer)
        };
        if self.is_reporting()
            && let Some((reader, writer)) = free.find(is_similar)
        {
            self.compare(reader, writer);
        }
        self.report(
            "COMBINED_TYPE_SUBSCHEMAS_CHANGED",
            "a subschema of the writer schema has no compatible counterpart in the reader schema",
            "keep each alternative or constraint compatible on its own",
        );
    }

    /// Searches for an augmenting path. It starts at the same index, so lists in the same order
    /// take linear time.
    fn assign(
        &mut self,
        matching: &mut Matching<'a>,
        short: usize,
        visited: &mut HashSet<usize>,
    ) -> bool {
        for long in (short..matching.partners.len()).chain(0..short) {
            if !self.spend(1) {
                break;
            }
            let (reader, writer) = matching.pair(short, long);
            let verdict = matching.verdicts.entry((short, long));
            if !*verdict.or_insert_with(|| self.accepts(reader, writer)) || !visited.insert(long) {
                continue;
            }
            self.depth += 1;
            let is_free =
                matching.partners[long].is_none_or(|other| self.assign(matching, other, visited));
            self.depth -= 1;
            if is_free {
                matching.partners[long] = Some(short);
                return true;
            }
        }
        false
    }
}
