//! Checks the keys or the values of a batch against a subject.

use crate::frame::{Frame, SchemaId};
use crate::problem::{Violation, shorten};
use crate::registry::{SchemaCache, State};
use crate::schema::Schema;
use std::sync::Arc;

const MAX_MESSAGE_BYTES: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// The data names a version of the subject.
    Id,
    /// Its payload also conforms to that version.
    Full,
    /// The data is plain JSON that conforms to this version, or to the latest one.
    Json(Option<i32>),
}

#[derive(Debug, PartialEq, Eq)]
pub struct Rejection {
    pub message: String,
    /// Whether a newer state of the registry could accept the data.
    pub depends_on_registry: bool,
}

impl Rejection {
    fn new(message: String, depends_on_registry: bool) -> Self {
        Self { message: shorten(message, MAX_MESSAGE_BYTES), depends_on_registry }
    }
}

pub struct Validator<'a> {
    state: &'a State,
    cache: &'a SchemaCache,
    subject: Arc<str>,
    rule: Rule,
    /// The records of a batch usually share one schema.
    last: Option<Resolved>,
}

struct Resolved {
    requested: Option<SchemaId>,
    id: u32,
    schema: Option<Arc<Schema>>,
}

impl<'a> Validator<'a> {
    #[must_use]
    pub fn new(state: &'a State, cache: &'a SchemaCache, subject: &str, rule: Rule) -> Self {
        Self { state, cache, subject: subject.into(), rule, last: None }
    }

    /// Blocks while it parses a schema, which [`Rule::Id`] never does.
    ///
    /// # Errors
    /// The reason, and the field if there is one.
    pub fn check(&mut self, data: &[u8], header: Option<&[u8]>) -> Result<(), Rejection> {
        let (requested, rest, payload) = match (self.rule, Frame::parse(data, header)) {
            (Rule::Json(_), Some(Frame { payload: None, .. })) => {
                return Err(Rejection::new(
                    "it starts with a schema id, but the topic takes plain JSON".to_owned(),
                    false,
                ));
            }
            (Rule::Json(_), _) => (None, data, None),
            (_, Some(frame)) => (Some(frame.id), frame.rest, frame.payload),
            (_, None) => return Err(Rejection::new("it has no schema id".to_owned(), false)),
        };
        if self.last.as_ref().is_none_or(|last| last.requested != requested) {
            self.last = Some(self.resolve(requested).map_err(|it| Rejection::new(it, true))?);
        }
        let Some(Resolved { id, schema: Some(schema), .. }) = &self.last else { return Ok(()) };
        schema.validate(rest, payload).map_err(|Violation { path, reason }| {
            let field = if path.is_empty() { path } else { format!("field `{path}`: ") };
            Rejection::new(format!("{field}{reason} (schema {id})"), requested.is_none())
        })
    }

    fn resolve(&self, requested: Option<SchemaId>) -> Result<Resolved, String> {
        let Self { state, subject, .. } = self;
        let id = match requested {
            Some(requested) => {
                state.ids_of(requested).find(|id| state.is_live_in(*id, subject)).ok_or_else(
                    || format!("schema {requested} is not a version of subject `{subject}`"),
                )?
            }
            None => {
                let number = if let Rule::Json(number) = self.rule { number } else { None };
                let missing = |error| {
                    format!("the topic needs a JSON Schema in subject `{subject}`: {error}")
                };
                state.version(subject, number, false).map_err(missing)?.1.id
            }
        };
        let schema = (self.rule != Rule::Id).then(|| self.cache.parsed(state, id));
        let schema = schema.transpose().map_err(|error| error.message)?;
        if requested.is_none() && !matches!(schema.as_deref(), Some(Schema::Json(_))) {
            return Err(format!("schema {id} of subject `{subject}` is not a JSON Schema"));
        }
        Ok(Resolved { requested, id, schema })
    }
}
