//! Locates an error in a value or a schema, as in `items[2].price`.

use crate::problem::Violation;
use std::borrow::Cow;

#[derive(Clone, Copy)]
pub(super) enum Segment<'a> {
    Field(&'a str),
    Index(u64),
    /// Every item of an array or a map.
    Items,
}

pub(super) fn format<'a>(segments: impl Iterator<Item = Segment<'a>>) -> String {
    segments.fold(String::new(), |path, segment| match segment {
        Segment::Field(name) if path.is_empty() => name.into(),
        Segment::Field(name) => path + "." + name,
        Segment::Index(index) => path + &format!("[{index}]"),
        Segment::Items => path + "[]",
    })
}

/// An error that collects its path while it propagates, so that valid values cost nothing.
pub(super) struct ValueError<'a> {
    reason: Cow<'static, str>,
    /// The innermost segment is first.
    path: Vec<Segment<'a>>,
}

/// The box keeps the result in a register.
pub(super) type ValueResult<'a> = Result<(), Box<ValueError<'a>>>;

impl<'a> ValueError<'a> {
    #[cold]
    pub(super) fn within(mut self: Box<Self>, segment: Segment<'a>) -> Box<Self> {
        self.path.push(segment);
        self
    }

    pub(super) fn depth(&self) -> usize {
        self.path.len()
    }

    pub(super) fn into_violation(self) -> Violation {
        Violation { path: format(self.path.into_iter().rev()), reason: self.reason.into() }
    }
}

impl From<&'static str> for Box<ValueError<'_>> {
    #[cold]
    fn from(reason: &'static str) -> Self {
        Self::new(ValueError { reason: reason.into(), path: Vec::new() })
    }
}

impl From<String> for Box<ValueError<'_>> {
    fn from(reason: String) -> Self {
        Self::new(ValueError { reason: reason.into(), path: Vec::new() })
    }
}
