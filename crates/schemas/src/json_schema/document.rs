//! Parsed JSON as a flat list of tokens. Unlike `serde_json::Value`, it keeps the order of keys and
//! the digits of numbers, and its buffers can be reused for the next record.

use super::decimal::Decimal;

/// Longer keys are truncated in paths.
const MAX_KEY_BYTES: usize = 100;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Kind {
    Null,
    Boolean,
    Number,
    String,
    Array,
    Object,
}

impl Kind {
    pub(super) fn from_type(name: &str) -> Option<Self> {
        let name = if name == "integer" { "number" } else { name };
        [Self::Null, Self::Boolean, Self::Number, Self::String, Self::Array, Self::Object]
            .into_iter()
            .find(|kind| kind.name() == name)
    }

    pub(super) fn name(self) -> &'static str {
        ["null", "boolean", "number", "string", "array", "object"][self as usize]
    }
}

/// A value or a key. The tokens of a container's contents follow its own.
pub(super) struct Token {
    pub(super) kind: Kind,
    /// Whether `start..end` is a range of `Tokens::unescaped` instead of the text.
    pub(super) escaped: bool,
    pub(super) start: u32,
    pub(super) end: u32,
    /// The position of the first token after this value.
    pub(super) next: u32,
}

#[derive(Default)]
pub(super) struct Tokens {
    pub(super) list: Vec<Token>,
    pub(super) unescaped: String,
}

pub(super) struct Document<'a> {
    pub(super) text: &'a str,
    pub(super) tokens: &'a Tokens,
}

impl Document<'_> {
    pub(super) fn root(&self) -> Json<'_> {
        Json { document: self, position: 0 }
    }
}

/// A value in a document.
#[derive(Clone, Copy)]
pub(super) struct Json<'a> {
    document: &'a Document<'a>,
    pub(super) position: usize,
}

impl<'a> Json<'a> {
    fn token(self) -> &'a Token {
        &self.document.tokens.list[self.position]
    }

    pub(super) fn kind(self) -> Kind {
        self.token().kind
    }

    /// The number of keys and values in this value, including itself.
    pub(super) fn size(self) -> usize {
        self.token().next as usize - self.position
    }

    /// The contents of a string, or the source text of any other value.
    pub(super) fn text(self) -> &'a str {
        let (token, document) = (self.token(), self.document);
        let text = if token.escaped { &document.tokens.unescaped } else { document.text };
        &text[token.start as usize..token.end as usize]
    }

    pub(super) fn as_str(self) -> Option<&'a str> {
        (self.kind() == Kind::String).then(|| self.text())
    }

    pub(super) fn is_true(self) -> bool {
        self.kind() == Kind::Boolean && self.text() == "true"
    }

    fn children(self, kind: Kind) -> impl Iterator<Item = Self> {
        let end = if self.kind() == kind { self.token().next as usize } else { 0 };
        let mut position = self.position + 1;
        std::iter::from_fn(move || {
            let child = (position < end).then_some(Self { position, ..self })?;
            position = child.token().next as usize;
            Some(child)
        })
    }

    /// Empty unless this is an array.
    pub(super) fn items(self) -> impl Iterator<Item = Self> {
        self.children(Kind::Array)
    }

    /// The keys and values. Empty unless this is an object.
    pub(super) fn entries(self) -> impl Iterator<Item = (Self, Self)> {
        let mut children = self.children(Kind::Object);
        std::iter::from_fn(move || Some((children.next()?, children.next()?)))
    }

    pub(super) fn members(self) -> impl Iterator<Item = (&'a str, Self)> {
        self.entries().map(|(key, value)| (key.text(), value))
    }

    pub(super) fn get(self, name: &str) -> Option<Self> {
        self.members().find_map(|(key, value)| (key == name).then_some(value))
    }

    /// Appends bytes that are equal exactly for values that JSON Schema considers equal.
    pub(super) fn write_key(self, out: &mut Vec<u8>) {
        out.push(self.kind() as u8);
        match self.kind() {
            Kind::Number => Decimal::parse(self.text()).write_key(out),
            Kind::Array => self.items().for_each(|item| item.write_key(out)),
            Kind::Object => {
                let mut entries: Vec<_> = self.entries().collect();
                entries.sort_by_key(|(key, _)| key.text());
                for (key, value) in entries {
                    key.write_key(out);
                    value.write_key(out);
                }
            }
            _ => out.extend_from_slice(self.text().as_bytes()),
        }
        // UTF-8 never contains this terminator.
        out.push(0xff);
    }

    pub(super) fn contains(self, position: usize) -> bool {
        (self.position..self.token().next as usize).contains(&position)
    }

    /// The path to a key or value inside this value, such as `items[2].price`.
    pub(super) fn path_to(mut self, position: usize) -> String {
        let mut path = String::new();
        loop {
            let item = self.items().enumerate().find(|(_, item)| item.contains(position));
            let entry = self.entries().find(|(k, v)| k.contains(position) || v.contains(position));
            if let Some((index, item)) = item {
                path += &format!("[{index}]");
                self = item;
            } else if let Some((key, value)) = entry {
                push_key(&mut path, key.text());
                self = value;
            } else {
                return path;
            }
        }
    }
}

pub(super) fn push_key(path: &mut String, key: &str) {
    if !path.is_empty() {
        path.push('.');
    }
    path.extend(key[..key.floor_char_boundary(MAX_KEY_BYTES)].escape_debug());
}
