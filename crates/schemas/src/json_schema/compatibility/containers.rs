//! Compares objects and arrays.

use super::{Comparison, Segment};
use crate::json_schema::shape::{Constraints, Form, Shape};

const OPEN_REASON: &str = "only the reader schema declares this property, and the writer schema \
    allows undeclared properties (an open content model), so its records may hold a value of any \
    type under this name";
const OPEN_REMEDY: &str = "if producers send only declared properties, set the subject's \
    compatibilityPolicy to LENIENT; otherwise declare the property as {}, which accepts any value, \
    or start a subject with \"additionalProperties\": false in every version";
const REQUIRED_REASON: &str =
    "the reader schema requires this property without a default, but the writer schema does not";
const REQUIRED_REMEDY: &str =
    "make the property optional in the reader schema, or give it a default";

/// What a schema allows under a name or index that it does not declare.
enum ContentModel<'a> {
    Open,
    Partial(&'a Shape),
    Closed,
}

impl<'a> ContentModel<'a> {
    fn of(container: &'a Constraints) -> Self {
        match container.undeclared() {
            Some(shape) if shape.form != Form::Never => Self::Partial(shape),
            // Confluent treats an object with patterns as closed to all other names.
            None if container.patterns.is_empty() => Self::Open,
            _ => Self::Closed,
        }
    }
}

/// A keyword for undeclared contents, with its error types.
struct RestKeyword {
    name: &'static str,
    closed: &'static str,
    narrowed: &'static str,
}

const OBJECT_KEYWORDS: [RestKeyword; 2] = [
    RestKeyword {
        name: "additionalProperties",
        closed: "ADDITIONAL_PROPERTIES_REMOVED",
        narrowed: "ADDITIONAL_PROPERTIES_NARROWED",
    },
    RestKeyword {
        name: "unevaluatedProperties",
        closed: "UNEVALUATED_PROPERTIES_REMOVED",
        narrowed: "UNEVALUATED_PROPERTIES_NARROWED",
    },
];
const ARRAY_KEYWORDS: [RestKeyword; 2] = [
    RestKeyword {
        name: "additional items",
        closed: "ADDITIONAL_ITEMS_REMOVED",
        narrowed: "ADDITIONAL_ITEMS_NARROWED",
    },
    RestKeyword {
        name: "unevaluatedItems",
        closed: "UNEVALUATED_ITEMS_REMOVED",
        narrowed: "UNEVALUATED_ITEMS_NARROWED",
    },
];

impl<'a> Comparison<'a> {
    pub(super) fn objects(&mut self, reader: &'a Constraints, writer: &'a Constraints) {
        for (name, shape) in &reader.properties {
            self.at(Segment::Property(name), |this| {
                let required = reader.required.contains(name);
                let Some(written) = writer.properties.get(name) else {
                    return this.reader_property(name, shape, required, writer);
                };
                if required && !shape.has_default && !writer.required.contains(name) {
                    this.report("REQUIRED_ATTRIBUTE_ADDED", REQUIRED_REASON, REQUIRED_REMEDY);
                }
                this.compare(shape, written);
            });
        }
        for (name, shape) in &writer.properties {
            if !reader.properties.contains_key(name) {
                self.at(Segment::Property(name), |this| this.writer_property(name, shape, reader));
            }
        }
        self.dependencies(reader, writer);
        self.at(Segment::Property("*"), |this| {
            this.undeclared(reader, writer, &OBJECT_KEYWORDS, this.lenient)
        });
    }

    fn content_model(&mut self, object: &'a Constraints, name: &str) -> ContentModel<'a> {
        for (source, shape) in &object.patterns {
            if !self.spend(1 + source.len() / 64) {
                break;
            }
            match self.matcher.is_match(&self.patterns.get(source), name, &mut self.budget) {
                Ok(true) => return ContentModel::Partial(shape),
                Ok(false) => {}
                Err(reason) => self.aborted = Some(reason),
            }
        }
        ContentModel::of(object)
    }

    /// Checks a property that only the reader declares.
    fn reader_property(
        &mut self,
        name: &str,
        shape: &'a Shape,
        required: bool,
        writer: &'a Constraints,
    ) {
        let model = self.content_model(writer, name);
        if let ContentModel::Partial(written) = model {
            self.covered(
                shape,
                written,
                "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
            );
        }
        let mandatory = required && !shape.has_default;
        match model {
            ContentModel::Open if shape.form == Form::Any => {}
            ContentModel::Open if mandatory => {
                let kind = "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL";
                let policy = if self.lenient {
                    ""
                } else {
                    "; the writer schema allows undeclared properties, so also set the subject's \
                     compatibilityPolicy to LENIENT"
                };
                self.report(kind, REQUIRED_REASON, format_args!("{REQUIRED_REMEDY}{policy}"));
            }
            ContentModel::Open if !self.lenient => {
                let kind = if required {
                    "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL"
                } else {
                    "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"
                };
                self.report(kind, OPEN_REASON, OPEN_REMEDY);
            }
            _ if mandatory => {
                let kind = "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL";
                self.report(kind, REQUIRED_REASON, REQUIRED_REMEDY);
            }
            _ => {}
        }
    }

    /// Checks a property that only the writer declares.
    fn writer_property(&mut self, name: &str, shape: &'a Shape, reader: &'a Constraints) {
        match self.content_model(reader, name) {
            ContentModel::Partial(rest) => self.covered(
                rest,
                shape,
                "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
            ),
            ContentModel::Closed if !self.lenient && shape.form != Form::Never => self.report(
                "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                "only the writer schema declares this property, and the reader schema does not \
                 allow undeclared properties (a closed content model)",
                "declare the property in both schemas; or, if consumers ignore undeclared \
                 properties, set the subject's compatibilityPolicy to LENIENT",
            ),
            _ => {}
        }
    }

    /// Compares a declaration on one side with the other side's schema for undeclared contents.
    fn covered(&mut self, reader: &'a Shape, writer: &'a Shape, kind: &'static str) {
        if !self.compare(reader, writer) {
            self.report(
                kind,
                "only one schema declares this field, and the declaration conflicts with what the \
                 other schema allows for undeclared fields",
                "make the reader schema accept every value that the writer schema allows here",
            );
        }
    }

    fn dependencies(&mut self, reader: &'a Constraints, writer: &'a Constraints) {
        let report = |this: &mut Self, name, kind| {
            let reason = "when this property is present, the reader schema requires more than the \
                          writer schema";
            let remedy = "keep the dependency unchanged, or omit it from the reader schema";
            this.at(Segment::Property(name), |this| this.report(kind, reason, remedy));
        };
        for (name, needed) in &reader.dependent_required {
            let kind = match writer.dependent_required.get(name) {
                Some(written) if needed.is_subset(written) => continue,
                Some(written) if needed.is_superset(written) => "DEPENDENCY_ARRAY_EXTENDED",
                Some(_) => "DEPENDENCY_ARRAY_CHANGED",
                None => "DEPENDENCY_ARRAY_ADDED",
            };
            report(self, name, kind);
        }
        for (name, shape) in &reader.dependent_schemas {
            if let Some(written) = writer.dependent_schemas.get(name) {
                self.compare(shape, written);
            } else {
                report(self, name, "DEPENDENCY_SCHEMA_ADDED");
            }
        }
    }

    fn undeclared(
        &mut self,
        reader: &'a Constraints,
        writer: &'a Constraints,
        [additional, unevaluated]: &[RestKeyword; 2],
        may_restrict: bool,
    ) {
        // An `unevaluated` keyword that allows everything counts as absent once it is restricted.
        let allows_all = |shape: &Shape| shape.form == Form::Any;
        let stays_open = reader.unevaluated.as_ref().is_some_and(allows_all);
        let written = writer.unevaluated.as_ref().filter(|shape| stays_open || !allows_all(shape));
        for (keyword, reader, writer) in [
            (additional, &reader.additional, writer.additional.as_ref()),
            (unevaluated, &reader.unevaluated, written),
        ] {
            let Some(reader) = reader else { continue };
            let is_closed = reader.form == Form::Never;
            if let Some(writer) = writer.filter(|shape| !is_closed || shape.form == Form::Never) {
                self.compare(reader, writer);
            } else if !may_restrict {
                let name = keyword.name;
                self.report(
                    if is_closed { keyword.closed } else { keyword.narrowed },
                    format_args!("the reader schema restricts {name} more than the writer schema"),
                    format_args!("keep {name} unchanged"),
                );
            }
        }
    }

    pub(super) fn arrays(&mut self, reader: &'a Constraints, writer: &'a Constraints) {
        for index in 0..reader.tuple.len().max(writer.tuple.len()) {
            self.at(Segment::Item(index), |this| this.tuple_item(index, reader, writer));
        }
        self.at(Segment::AnyItem, |this| {
            if let (Some(reader), Some(writer)) = (&reader.items, &writer.items) {
                this.compare(reader, writer);
            } else if reader.items.is_some() {
                this.report(
                    "SCHEMA_ADDED",
                    "the reader schema has a schema for all items, but the writer schema has none",
                    "keep items unchanged, or omit it from the reader schema",
                );
            }
            this.undeclared(reader, writer, &ARRAY_KEYWORDS, false);
        });
    }

    fn tuple_item(&mut self, index: usize, reader: &'a Constraints, writer: &'a Constraints) {
        use ContentModel::{Closed, Open, Partial};
        let item = |array: &'a Constraints| array.tuple.get(index).ok_or(ContentModel::of(array));
        match (item(reader), item(writer)) {
            (Ok(reader), Ok(writer)) => {
                self.compare(reader, writer);
            }
            (Ok(reader), Err(Partial(writer))) => self.covered(
                reader,
                writer,
                "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
            ),
            (Err(Partial(reader)), Ok(writer)) => self.covered(
                reader,
                writer,
                "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
            ),
            (Ok(reader), Err(Open)) if reader.form != Form::Any => self.report(
                "ITEM_ADDED_TO_OPEN_CONTENT_MODEL",
                "only the reader schema declares this item, and the writer schema allows any value",
                "keep the tuple's length, or declare the item as {}, which accepts any value",
            ),
            (Err(Closed), Ok(writer)) if writer.form != Form::Never => self.report(
                "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                "only the writer schema declares this item, and the reader schema forbids others",
                "keep the tuple's length, or allow additional items in the reader schema",
            ),
            _ => {}
        }
    }
}
