//! The syntax tree of a file. Unlike a descriptor, it keeps names and options as they were written.

pub(super) const MAX_DEPTH: usize = 32;
pub(super) const MAX_NAME_BYTES: usize = 512;
pub(super) const MAX_FIELD_NUMBER: i32 = (1 << 29) - 1;
pub(super) const EDITIONS_ERROR: &str = "Protobuf editions are not supported; use proto2 or proto3";

#[derive(Clone)]
pub(super) struct File {
    pub(super) syntax: Option<String>,
    pub(super) imports: Vec<(ImportKind, String)>,
    /// Contains the file's options and declarations. Its name may be empty.
    pub(super) package: Node,
}

impl File {
    pub(super) fn is_proto3(&self) -> bool {
        self.syntax.as_deref() == Some("proto3")
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ImportKind {
    Private,
    Public,
    Weak,
}

#[derive(Clone)]
pub(super) struct Node {
    pub(super) kind: Kind,
    pub(super) name: String,
    pub(super) options: Vec<Setting>,
    pub(super) children: Vec<Node>,
}

#[derive(Clone, PartialEq)]
pub(super) enum Kind {
    Package,
    Message,
    Field(Field),
    /// Its only child is the group's message.
    Group(Field),
    Oneof,
    Enum,
    Constant(i32),
    Reserved(Vec<Range>),
    Extensions(Vec<Range>),
    Extend,
    Service,
    /// The request and the response.
    Method([Argument; 2]),
}

#[derive(Clone, PartialEq)]
pub(super) struct Field {
    pub(super) label: Option<Label>,
    /// The key type of a `map<…>`, whose value type is `type_name`.
    pub(super) key: Option<String>,
    pub(super) type_name: String,
    pub(super) number: i32,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Label {
    Optional,
    Required,
    Repeated,
}

impl Label {
    pub(super) fn keyword(self) -> &'static str {
        match self {
            Self::Optional => "optional",
            Self::Required => "required",
            Self::Repeated => "repeated",
        }
    }
}

#[derive(Clone, PartialEq)]
pub(super) struct Argument {
    pub(super) is_stream: bool,
    pub(super) type_name: String,
}

#[derive(Clone, PartialEq)]
pub(super) enum Range {
    /// The end is inclusive, and `i32::MAX` stands for `max`.
    Numbers(i32, Option<i32>),
    Name(String),
}

/// An option and its value.
#[derive(Clone)]
pub(super) struct Setting {
    /// The parts of the name, at least one. Extensions are in brackets, as in the text format.
    pub(super) path: Vec<String>,
    pub(super) value: Value,
}

impl Setting {
    pub(super) fn new(name: &str, value: Value) -> Self {
        Self { path: vec![name.to_owned()], value }
    }

    /// Visits the parts of the name and the keys in the value.
    pub(super) fn visit_names(&mut self, visit: &mut impl FnMut(&mut String)) {
        self.path.iter_mut().for_each(&mut *visit);
        self.value.visit_keys(visit);
    }

    /// The text format writes qualified extension names without a leading dot.
    pub(super) fn remove_leading_dots(&mut self) {
        self.visit_names(&mut |name| *name = name.replace("[.", "["));
    }
}

#[derive(Clone, PartialEq)]
pub(super) enum Value {
    /// A number or an identifier.
    Word(String),
    Text(Vec<u8>),
    List(Vec<Value>),
    Message(Vec<(String, Value)>),
}

impl Value {
    fn visit_keys(&mut self, visit: &mut impl FnMut(&mut String)) {
        match self {
            Self::List(items) => items.iter_mut().for_each(|it| it.visit_keys(visit)),
            Self::Message(entries) => {
                for (key, value) in entries {
                    visit(key);
                    value.visit_keys(visit);
                }
            }
            Self::Word(_) | Self::Text(_) => {}
        }
    }

    pub(super) fn into_items(self) -> Vec<Self> {
        match self {
            Self::List(items) => items,
            single => vec![single],
        }
    }
}

impl Node {
    pub(super) fn new(kind: Kind, name: impl Into<String>) -> Self {
        Self { kind, name: name.into(), options: Vec::new(), children: Vec::new() }
    }

    /// Returns the scope of the node's children, given its own.
    pub(super) fn inner_scope(&self, scope: &str) -> String {
        match self.kind {
            Kind::Package | Kind::Message if !self.name.is_empty() => {
                format!("{scope}.{}", self.name)
            }
            _ => scope.to_owned(),
        }
    }

    pub(super) fn field(&self) -> Option<&Field> {
        match &self.kind {
            Kind::Field(field) | Kind::Group(field) => Some(field),
            _ => None,
        }
    }

    pub(super) fn field_name(&self) -> String {
        match self.kind {
            Kind::Group(_) => self.name.to_ascii_lowercase(),
            _ => self.name.clone(),
        }
    }

    /// Whether the node is a well-formed message with the option `map_entry`.
    pub(super) fn is_map_entry(&self) -> bool {
        let is_marker = |it: &Setting| {
            it.path == ["map_entry"] && matches!(&it.value, Value::Word(word) if word == "true")
        };
        let find = |number| {
            let mut fields = self.children.iter().filter_map(Self::field);
            fields.find(|it| {
                it.number == number && it.label != Some(Label::Repeated) && it.key.is_none()
            })
        };
        self.children.len() == 2
            && self.options.iter().any(is_marker)
            && find(1).is_some_and(|key| is_map_key(&key.type_name))
            && find(2).is_some()
    }

    /// Returns the message that a `map<…>` field implies.
    pub(super) fn implicit_entry(&self, label: Option<Label>) -> Option<Self> {
        let map = self.field()?;
        let field = |name, type_name: &String, number| {
            let type_name = type_name.clone();
            Self::new(Kind::Field(Field { label, key: None, type_name, number }), name)
        };
        Some(Self {
            children: vec![field("key", map.key.as_ref()?, 1), field("value", &map.type_name, 2)],
            kind: Kind::Message,
            name: camel_case(&format!("_{}_entry", self.name)),
            options: vec![Setting::new("map_entry", Value::Word("true".to_owned()))],
        })
    }
}

/// Returns the name inside the brackets of an option's part or key.
pub(super) fn extension_name(part: &str) -> Option<&str> {
    part.strip_prefix('[')?.strip_suffix(']')
}

/// Returns a field's default JSON name.
pub(super) fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut result = words.next().unwrap_or_default().to_owned();
    for mut letters in words.map(str::chars) {
        result.extend(letters.next().map(|it| it.to_ascii_uppercase()));
        result.extend(letters);
    }
    result
}

pub(super) fn is_map_key(type_name: &str) -> bool {
    ScalarClass::of(type_name).is_some() && !matches!(type_name, "float" | "double" | "bytes")
}

/// Scalar types in one class can read each other's values.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum ScalarClass {
    Varint,
    Zigzag,
    Fixed32,
    Fixed64,
    Float,
    Double,
    Bytes,
}

impl ScalarClass {
    pub(super) fn of(type_name: &str) -> Option<Self> {
        Some(match type_name {
            "bool" | "int32" | "int64" | "uint32" | "uint64" => Self::Varint,
            "sint32" | "sint64" => Self::Zigzag,
            "fixed32" | "sfixed32" => Self::Fixed32,
            "fixed64" | "sfixed64" => Self::Fixed64,
            "float" => Self::Float,
            "double" => Self::Double,
            "string" | "bytes" => Self::Bytes,
            _ => return None,
        })
    }
}
