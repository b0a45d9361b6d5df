//! Prints a syntax tree in the layout that Confluent's registry stores.

use super::lexer::ESCAPES;
use super::syntax::{
    Argument, File, ImportKind, Kind, MAX_FIELD_NUMBER, Node, Range, Setting, Value,
};

pub(super) fn print(file: &File) -> String {
    let mut out = Printer::default();
    if let Some(syntax) = &file.syntax {
        out.write(&format!("syntax = {};\n", quote(syntax.as_bytes())));
    }
    if !file.package.name.is_empty() {
        out.write(&format!("package {};\n", file.package.name));
    }
    if !file.imports.is_empty() {
        out.write("\n");
    }
    for (kind, keyword) in
        [(ImportKind::Private, ""), (ImportKind::Public, "public "), (ImportKind::Weak, "weak ")]
    {
        for (_, path) in file.imports.iter().filter(|it| it.0 == kind) {
            out.write(&format!("import {keyword}{};\n", quote(path.as_bytes())));
        }
    }
    out.body(&file.package, 0);
    out.text
}

/// Returns an option as a field of the options message, in the text format.
pub(super) fn text_format(setting: &Setting) -> String {
    let mut out = Printer::default();
    out.write(&format!("{}: ", setting.path.join(" { ")));
    out.value(&setting.value);
    out.text + &"}".repeat(setting.path.len().saturating_sub(1))
}

/// The parts of a body, in order. Blank lines separate them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Section {
    Reserved,
    Options,
    Fields,
    Oneofs,
    Groups,
    Extensions,
    NestedExtends,
    Types,
    Extends,
    Services,
}

enum Statement<'a> {
    Option(&'a Setting),
    Node(&'a Node),
}

/// Messages and groups keep their order, because records select them by index.
fn statements(parent: &Node) -> Vec<(Section, Statement<'_>)> {
    let mut all: Vec<_> =
        parent.options.iter().map(|it| (Section::Options, Statement::Option(it))).collect();
    let mut follows_message = false;
    let (enums, others): (Vec<_>, _) = parent.children.iter().partition(|it| it.kind == Kind::Enum);
    for node in others.into_iter().chain(enums) {
        follows_message |= node.kind == Kind::Message;
        let section = match node.kind {
            Kind::Reserved(_) => Section::Reserved,
            Kind::Field(_) | Kind::Constant(_) | Kind::Method(_) => Section::Fields,
            Kind::Oneof => Section::Oneofs,
            Kind::Group(_) if !follows_message => Section::Groups,
            Kind::Extensions(_) => Section::Extensions,
            Kind::Extend if parent.kind == Kind::Message => Section::NestedExtends,
            Kind::Package | Kind::Message | Kind::Group(_) | Kind::Enum => Section::Types,
            Kind::Extend => Section::Extends,
            Kind::Service => Section::Services,
        };
        all.push((section, Statement::Node(node)));
    }
    all.sort_by_key(|it| it.0);
    all
}

#[derive(Default)]
struct Printer {
    text: String,
    depth: usize,
}

impl Printer {
    fn write(&mut self, text: &str) {
        if self.text.ends_with('\n') {
            self.text += &"  ".repeat(self.depth);
        }
        self.text += text;
    }

    fn body(&mut self, parent: &Node, indent: usize) {
        let mut previous = None;
        for (section, statement) in statements(parent) {
            if previous.replace(section).is_none_or(|it| it != section && parent.kind != Kind::Enum)
            {
                self.write("\n");
            }
            self.depth += indent;
            match statement {
                Statement::Node(node) => self.node(node),
                Statement::Option(setting) => {
                    self.write("option ");
                    self.setting(setting);
                    self.write(";");
                }
            }
            self.write("\n");
            self.depth -= indent;
        }
    }

    fn block(&mut self, node: &Node) {
        self.write(" {");
        self.body(node, 1);
        self.write("}");
    }

    fn node(&mut self, node: &Node) {
        self.write(&declaration(node));
        match node.kind {
            Kind::Field(_) | Kind::Constant(_) | Kind::Reserved(_) | Kind::Extensions(_) => {
                self.inline_options(node);
                self.write(";");
            }
            Kind::Group(_) => {
                self.inline_options(node);
                node.children.iter().for_each(|message| self.block(message));
            }
            Kind::Method(_) => {
                if !node.options.is_empty() {
                    self.block(node);
                }
                self.write(";");
            }
            _ => self.block(node),
        }
    }

    fn inline_options(&mut self, node: &Node) {
        if !node.options.is_empty() {
            self.write(" ");
            self.compact_list(&node.options, Self::setting);
        }
    }

    fn setting(&mut self, setting: &Setting) {
        self.write(&setting.path.join(".").replace('[', "(").replace(']', ")"));
        self.write(" = ");
        match &setting.value {
            Value::List(items) => self.compact_list(items, Self::value),
            value => self.value(value),
        }
    }

    fn value(&mut self, value: &Value) {
        match value {
            Value::Word(word) => self.write(word),
            Value::Text(bytes) => self.write(&quote(bytes)),
            Value::List(items) => self.list(["[\n", "]"], items, Self::value),
            Value::Message(entries) => self.list(["{\n", "}"], entries, |out, (key, value)| {
                out.write(&format!("{key}: "));
                out.value(value);
            }),
        }
    }

    fn compact_list<T>(&mut self, items: &[T], print: fn(&mut Self, &T)) {
        let [only] = items else { return self.list(["[\n", "]"], items, print) };
        self.write("[");
        print(self, only);
        self.write("]");
    }

    fn list<T>(&mut self, [open, close]: [&str; 2], items: &[T], print: fn(&mut Self, &T)) {
        self.write(open);
        self.depth += 1;
        for (index, item) in items.iter().enumerate() {
            print(self, item);
            self.write(if index + 1 < items.len() { ",\n" } else { "\n" });
        }
        self.depth -= 1;
        self.write(close);
    }
}

fn declaration(Node { kind, name, .. }: &Node) -> String {
    match kind {
        Kind::Package => format!("package {name}"),
        Kind::Message => format!("message {name}"),
        Kind::Oneof => format!("oneof {name}"),
        Kind::Enum => format!("enum {name}"),
        Kind::Extend => format!("extend {name}"),
        Kind::Service => format!("service {name}"),
        Kind::Constant(number) => format!("{name} = {number}"),
        Kind::Reserved(list) => format!("reserved {}", ranges(list)),
        Kind::Extensions(list) => format!("extensions {}", ranges(list)),
        Kind::Method([request, response]) => {
            format!("rpc {name} ({}) returns ({})", argument(request), argument(response))
        }
        Kind::Field(field) | Kind::Group(field) => {
            let (type_name, number) = (&field.type_name, field.number);
            match (&field.key, field.label) {
                (Some(key), _) => format!("map<{key}, {type_name}> {name} = {number}"),
                (_, Some(label)) => format!("{} {type_name} {name} = {number}", label.keyword()),
                _ => format!("{type_name} {name} = {number}"),
            }
        }
    }
}

fn argument(argument: &Argument) -> String {
    format!("{}{}", if argument.is_stream { "stream " } else { "" }, argument.type_name)
}

fn ranges(ranges: &[Range]) -> String {
    let items = ranges.iter().map(|range| match range {
        Range::Name(name) => quote(name.as_bytes()),
        Range::Numbers(only, None) => only.to_string(),
        Range::Numbers(start, Some(end @ (MAX_FIELD_NUMBER | i32::MAX))) if start <= end => {
            format!("{start} to max")
        }
        Range::Numbers(start, Some(end)) => format!("{start} to {end}"),
    });
    items.collect::<Vec<_>>().join(", ")
}

fn quote(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match ESCAPES.iter().find(|it| it.1 == character) {
                Some((letter, _)) => text.extend(['\\', *letter]),
                None if character == '\0' => text += "\\000",
                None => text.push(character),
            }
        }
        text.extend(chunk.invalid().iter().map(|byte| format!("\\{byte:03o}")));
    }
    text + "\""
}
