//! Decides whether a reader's schema can read a writer's records, with Confluent's verdicts.
//! Messages are matched by name and fields by number. Enums, groups and extensions are not compared.

use super::syntax::{Label, ScalarClass};
use super::types::{Field, Message, Origin, Type, Types};
use crate::problem::Incompatibility;
use std::collections::{BTreeMap, HashSet, VecDeque};

const MAX_REPORTED: usize = 20;
/// Limits the compared declarations: imported messages of one name can form many pairs.
const MAX_STEPS: usize = 2_000_000;

pub(super) fn incompatibilities(reader: &Types, writer: &Types) -> Vec<Incompatibility> {
    let mut comparison = Comparison {
        reader,
        writer,
        pending: VecDeque::new(),
        seen: HashSet::new(),
        found: Vec::new(),
    };
    if reader.package != writer.package {
        let reason = format!(
            "the package is {:?} in the reader schema but {:?} in the writer schema",
            reader.package, writer.package
        );
        comparison.report("PACKAGE_CHANGED", "", reason, "use the same package in both schemas");
    }
    comparison.scopes(&reader.declared, &writer.declared);
    let mut steps = 0;
    while comparison.found.len() < MAX_REPORTED
        && let Some((read, written)) = comparison.pending.pop_front()
    {
        steps += [read, written].iter().map(|it| it.fields.len() + it.nested.len()).sum::<usize>();
        if steps > MAX_STEPS {
            let reason = "the schemas are too complex to compare";
            comparison.report("SCHEMA_TOO_COMPLEX", "", reason, "import fewer messages");
            break;
        }
        comparison.messages(read, written);
        comparison.scopes(&read.nested, &written.nested);
    }
    comparison.found
}

struct Comparison<'a> {
    reader: &'a Types,
    writer: &'a Types,
    /// Pairs of a reader's and a writer's message.
    pending: VecDeque<(&'a Message, &'a Message)>,
    seen: HashSet<(usize, usize)>,
    found: Vec<Incompatibility>,
}

fn is_compared(field: &&Field) -> bool {
    !matches!(field.field_type, Type::Group(_))
}

impl Comparison<'_> {
    fn report(&mut self, kind: &'static str, path: &str, reason: impl Into<String>, remedy: &str) {
        if self.found.len() < MAX_REPORTED {
            let (path, reason, remedy) = (path.into(), reason.into(), remedy.into());
            self.found.push(Incompatibility { kind, path, reason, remedy });
        }
    }

    fn schedule(&mut self, read: usize, written: usize) {
        if self.seen.insert((read, written)) {
            self.pending.push_back((&self.reader.messages[read], &self.writer.messages[written]));
        }
    }

    fn scopes(&mut self, read: &[usize], written: &[usize]) {
        let [read, written] =
            [(self.reader, read), (self.writer, written)].map(|(types, scope)| {
                let declared =
                    scope.iter().filter(|it| types.messages[**it].origin == Origin::Message);
                declared
                    .map(|it| (types.messages[*it].local_name(), *it))
                    .collect::<BTreeMap<_, _>>()
            });
        for (name, written) in written {
            match read.get(name) {
                Some(read) => self.schedule(*read, written),
                None if self.writer.messages[written].is_map_entry => {}
                None => self.report(
                    "MESSAGE_REMOVED",
                    name,
                    "the reader schema lacks this message of the writer schema",
                    "declare the message in both schemas",
                ),
            }
        }
    }

    fn messages(&mut self, reader: &Message, writer: &Message) {
        let path = |name: &str| format!("{}.{name}", reader.local_name());
        let mut pairs = BTreeMap::<u32, [Option<&Field>; 2]>::new();
        for (side, message) in [reader, writer].into_iter().enumerate() {
            for field in message.fields.iter().filter(is_compared) {
                pairs.entry(field.number).or_default()[side] = Some(field);
            }
        }
        // For each oneof of the reader, the writer's fields that it contains.
        let mut oneofs = BTreeMap::<&str, Vec<&Field>>::new();
        for [read, written] in pairs.values() {
            if let Some(name) = read.and_then(|it| it.oneof.as_deref()) {
                oneofs.entry(name).or_default().extend(written);
            }
        }
        oneofs.iter().for_each(|(name, written)| self.oneof(&path(name), written));
        for [read, written] in pairs.into_values() {
            if let Some((read, written)) = read.zip(written)
                && read.oneof == written.oneof
            {
                self.fields(&path(&read.name), read, written);
                continue;
            }
            if let Some(read) = read.filter(|it| it.label == Some(Label::Required)) {
                let reason = "the reader schema requires a field that the writer schema may omit";
                self.report(
                    "REQUIRED_FIELD_ADDED",
                    &path(&read.name),
                    reason,
                    "make the field optional",
                );
            }
            let Some(written) = written else { continue };
            if let Some(oneof) = written.oneof.as_deref().filter(|it| oneofs.contains_key(it)) {
                let reason = format!("only the writer schema has this field in the oneof {oneof}");
                let remedy = "declare the field in the same oneof in both schemas";
                self.report("ONEOF_FIELD_REMOVED", &path(&written.name), reason, remedy);
            } else if read.is_none() && written.label == Some(Label::Required) {
                let reason = "the reader schema lacks a field that the writer schema requires";
                let remedy = "declare the field in both schemas";
                self.report("REQUIRED_FIELD_REMOVED", &path(&written.name), reason, remedy);
            }
        }
    }

    /// A oneof keeps one value, so it must not combine fields that the writer can set together.
    fn oneof(&mut self, path: &str, written: &[&Field]) {
        let (independent, exclusive): (Vec<&Field>, _) =
            written.iter().partition(|it| it.oneof.is_none());
        let (kind, first, second) = match (&independent[..], &exclusive[..]) {
            ([first, second, ..], _) => ("MULTIPLE_FIELDS_MOVED_TO_ONEOF", first, second),
            ([first], [second, ..]) => ("FIELD_MOVED_TO_EXISTING_ONEOF", first, second),
            _ => return,
        };
        let reason = format!(
            "the writer schema can set both {} and {}, but the reader schema keeps only one",
            first.name, second.name
        );
        self.report(kind, path, reason, "use new field numbers for the fields that move");
    }

    fn fields(&mut self, path: &str, read: &Field, written: &Field) {
        let kind = match (
            self.reader.map_entry(read.field_type),
            self.writer.map_entry(written.field_type),
        ) {
            (Some(read), Some(written)) => {
                read.iter().zip(written).find_map(|(read, written)| self.type_change(read, written))
            }
            (None, None) => self.type_change(read, written),
            _ => Some("FIELD_KIND_CHANGED"),
        };
        let is_numeric = matches!(read.field_type, Type::Scalar(it) if it != ScalarClass::Bytes);
        let (kind, property, ours, theirs) = match (kind, read.label.zip(written.label)) {
            (Some(kind), _) => {
                (kind, "type", self.reader.describe(read), self.writer.describe(written))
            }
            (None, Some((ours, theirs))) if is_numeric && ours != theirs => (
                "FIELD_NUMERIC_LABEL_CHANGED",
                "label",
                ours.keyword().into(),
                theirs.keyword().into(),
            ),
            _ => return,
        };
        let reason = format!(
            "field {} is {ours} in the reader schema but {theirs} in the writer schema",
            read.number
        );
        self.report(kind, path, reason, &format!("keep the {property}, or use a new field number"));
    }

    fn type_change(&mut self, read: &Field, written: &Field) -> Option<&'static str> {
        let is_same_message = match (read.field_type, written.field_type) {
            (Type::Scalar(read), Type::Scalar(written)) => {
                return (read != written).then_some("FIELD_SCALAR_KIND_CHANGED");
            }
            (Type::Scalar(_), _) | (_, Type::Scalar(_)) => return Some("FIELD_KIND_CHANGED"),
            (Type::Message(read), Type::Message(written)) => {
                let is_same = self.reader.messages[read].local_name()
                    == self.writer.messages[written].local_name();
                if is_same {
                    self.schedule(read, written);
                }
                is_same
            }
            _ => read.type_name == written.type_name,
        };
        (!is_same_message).then_some("FIELD_NAMED_TYPE_CHANGED")
    }
}
