//! Parses text into a syntax tree of limited depth. `protox` only receives text that was printed
//! from such a tree: its own parser discards the spelling of options and does not limit their depth.

use super::lexer::Lexer;
use super::syntax::{
    Argument, EDITIONS_ERROR, Field, File, ImportKind, Kind, Label, MAX_DEPTH, Node, Range,
    Setting, Value, is_map_key,
};
use anyhow::{Context as _, Result, bail, ensure};
use std::collections::{HashMap, HashSet};

/// Each range of an `extensions` statement gets a copy of the statement's options.
const MAX_RANGES_WITH_OPTIONS: usize = 8;

pub(super) fn parse(text: &str) -> Result<File> {
    let mut lexer = Lexer::new(text.trim_start_matches('\u{feff}'));
    file(&mut lexer).with_context(|| {
        let consumed = &text[..text.len() - lexer.remaining_bytes()];
        format!("line {}", consumed.split('\n').count())
    })
}

fn file(lexer: &mut Lexer) -> Result<File> {
    let mut file =
        File { syntax: None, imports: Vec::new(), package: Node::new(Kind::Package, "") };
    ensure!(lexer.peek() != "edition", EDITIONS_ERROR);
    if lexer.accept("syntax") {
        lexer.require("=")?;
        match &**file.syntax.insert(lexer.string()?) {
            "proto2" | "proto3" => lexer.require(";")?,
            "editions" => bail!(EDITIONS_ERROR),
            _ => bail!("the syntax must be proto2 or proto3"),
        }
    }
    while !lexer.peek().is_empty() {
        if lexer.accept("package") {
            ensure!(file.package.name.is_empty(), "the package is declared twice");
            file.package.name = lexer.word()?;
            lexer.require(";")?;
        } else if lexer.accept("import") {
            let kinds = [("public", ImportKind::Public), ("weak", ImportKind::Weak)];
            let kind = kinds.iter().find(|it| lexer.accept(it.0));
            file.imports.push((kind.map_or(ImportKind::Private, |it| it.1), lexer.string()?));
            lexer.require(";")?;
        } else {
            statement(lexer, &mut file.package, 0)?;
        }
    }
    let mut names = HashSet::new();
    for node in
        file.package.children.iter().filter(|it| matches!(it.kind, Kind::Message | Kind::Enum))
    {
        ensure!(names.insert(&node.name), "the type {} is declared twice", node.name);
    }
    Ok(file)
}

fn descend(depth: usize) -> Result<usize> {
    ensure!(depth < MAX_DEPTH, "the nesting depth exceeds {MAX_DEPTH}");
    Ok(depth + 1)
}

fn statement(lexer: &mut Lexer, parent: &mut Node, depth: usize) -> Result<()> {
    if lexer.accept(";") {
        return Ok(());
    }
    if lexer.accept("option") {
        parent.options.push(setting(lexer)?);
        return lexer.require(";");
    }
    let mut node = declaration(lexer, &parent.kind)?;
    if matches!(
        node.kind,
        Kind::Field(_) | Kind::Group(_) | Kind::Constant(_) | Kind::Extensions(_)
    ) && lexer.accept("[")
    {
        node.options = list(lexer, setting)?;
        adjust_field_options(&mut node);
    }
    if let Kind::Extensions(ranges) = &node.kind {
        ensure!(
            node.options.is_empty() || ranges.len() <= MAX_RANGES_WITH_OPTIONS,
            "more than {MAX_RANGES_WITH_OPTIONS} extension ranges share their options"
        );
    }
    match node.kind {
        Kind::Field(_) | Kind::Constant(_) | Kind::Reserved(_) | Kind::Extensions(_) => {
            lexer.require(";")?
        }
        Kind::Method(_) if lexer.accept(";") => {}
        Kind::Group(_) => {
            node.children.push(block(lexer, Node::new(Kind::Message, &node.name), depth)?);
        }
        _ => node = block(lexer, node, depth)?,
    }
    parent.children.push(node);
    Ok(())
}

/// Confluent prints `default` and `json_name` last, and stores defaults of `bytes` without quotes.
fn adjust_field_options(node: &mut Node) {
    node.options.sort_by_key(|it| (it.path == ["json_name"], it.path == ["default"]));
    if node.field().is_some_and(|it| matches!(&*it.type_name, "bytes" | "string"))
        && let Some(default) = node.options.iter_mut().find(|it| it.path == ["default"])
        && let Value::Word(word) = &default.value
    {
        default.value = Value::Text(word.clone().into());
    }
}

fn block(lexer: &mut Lexer, mut node: Node, depth: usize) -> Result<Node> {
    let depth = descend(depth)?;
    lexer.require("{")?;
    while !lexer.accept("}") {
        statement(lexer, &mut node, depth)?;
    }
    Ok(node)
}

/// Reads a declaration up to its options or its body.
fn declaration(lexer: &mut Lexer, parent: &Kind) -> Result<Node> {
    let kind = match parent {
        Kind::Package | Kind::Message if lexer.accept("message") => Kind::Message,
        Kind::Package | Kind::Message if lexer.accept("enum") => Kind::Enum,
        Kind::Package | Kind::Message if lexer.accept("extend") => Kind::Extend,
        Kind::Package if lexer.accept("service") => Kind::Service,
        Kind::Message if lexer.accept("oneof") => Kind::Oneof,
        Kind::Message if lexer.accept("extensions") => {
            return Ok(Node::new(Kind::Extensions(ranges(lexer)?), ""));
        }
        Kind::Message | Kind::Enum if lexer.accept("reserved") => {
            return Ok(Node::new(Kind::Reserved(ranges(lexer)?), ""));
        }
        Kind::Message | Kind::Oneof | Kind::Extend => return field(lexer, parent),
        Kind::Enum => {
            let name = lexer.word()?;
            lexer.require("=")?;
            return Ok(Node::new(Kind::Constant(lexer.number()?), name));
        }
        Kind::Service if lexer.accept("rpc") => {
            let (name, request) = (lexer.word()?, argument(lexer)?);
            lexer.require("returns")?;
            return Ok(Node::new(Kind::Method([request, argument(lexer)?]), name));
        }
        _ => return Err(lexer.unexpected("a declaration")),
    };
    Ok(Node::new(kind, lexer.word()?))
}

fn field(lexer: &mut Lexer, parent: &Kind) -> Result<Node> {
    let labels = [Label::Optional, Label::Required, Label::Repeated];
    let label = labels.into_iter().find(|it| lexer.accept(it.keyword()));
    let (mut key, mut type_name) = (None, lexer.word()?);
    if type_name == "map" && lexer.accept("<") {
        ensure!(label.is_none(), "a map cannot have a label");
        ensure!(*parent == Kind::Message, "a map cannot be an extension or part of a oneof");
        let key = key.insert(lexer.word()?);
        ensure!(is_map_key(key), "a map's key cannot have the type {key}");
        lexer.require(",")?;
        type_name = lexer.word()?;
        lexer.require(">")?;
    }
    let name = lexer.word()?;
    lexer.require("=")?;
    let kind = if type_name == "group" && key.is_none() { Kind::Group } else { Kind::Field };
    Ok(Node::new(kind(Field { label, key, type_name, number: lexer.number()? }), name))
}

fn argument(lexer: &mut Lexer) -> Result<Argument> {
    lexer.require("(")?;
    let argument = Argument { is_stream: lexer.accept("stream"), type_name: lexer.word()? };
    lexer.require(")")?;
    Ok(argument)
}

fn ranges(lexer: &mut Lexer) -> Result<Vec<Range>> {
    let mut ranges = Vec::new();
    while ranges.is_empty() || lexer.accept(",") {
        ranges.push(if lexer.is_at_string() {
            Range::Name(lexer.string()?)
        } else {
            let start = lexer.number()?;
            let has_end = lexer.accept("to");
            let end = || if lexer.accept("max") { Ok(i32::MAX) } else { lexer.number() };
            Range::Numbers(start, has_end.then(end).transpose()?)
        });
    }
    Ok(ranges)
}

/// Reads the items after an opening bracket.
fn list<T>(lexer: &mut Lexer, item: impl Fn(&mut Lexer) -> Result<T>) -> Result<Vec<T>> {
    let mut items = Vec::new();
    while !lexer.accept("]") {
        items.push(item(lexer)?);
        if lexer.peek() != "]" {
            lexer.require(",")?;
        }
    }
    Ok(items)
}

fn setting(lexer: &mut Lexer) -> Result<Setting> {
    let mut path = Vec::new();
    while path.is_empty() || !lexer.accept("=") {
        let token = lexer.peek();
        if lexer.accept("(") {
            path.push(format!("[{}]", lexer.word()?));
            lexer.require(")")?;
        } else {
            ensure!(lexer.is_at_word(), lexer.unexpected("an option's name and '='"));
            lexer.accept(token);
            path.extend(token.split('.').filter(|it| !it.is_empty()).map(str::to_owned));
        }
    }
    // Normalization turns each part of the name into a level of the value.
    Ok(Setting { value: value(lexer, descend(path.len() - 1)?)?, path })
}

fn value(lexer: &mut Lexer, depth: usize) -> Result<Value> {
    if lexer.accept("[") {
        return list(lexer, |lexer| single_value(lexer, depth)).map(Value::List);
    }
    single_value(lexer, depth)
}

fn single_value(lexer: &mut Lexer, depth: usize) -> Result<Value> {
    if lexer.is_at_string() {
        return lexer.bytes().map(Value::Text);
    }
    let Some((_, end)) = [("{", "}"), ("<", ">")].into_iter().find(|it| lexer.accept(it.0)) else {
        return lexer.word().map(Value::Word);
    };
    let (mut entries, mut positions) = (Vec::<(String, Value)>::new(), HashMap::new());
    while !lexer.accept(end) {
        let key = key(lexer)?;
        lexer.accept(":");
        let value = value(lexer, descend(depth)?)?;
        let position = *positions.entry(key.clone()).or_insert(entries.len());
        match entries.get_mut(position) {
            Some((_, Value::List(items))) => items.extend(value.into_items()),
            Some((_, first)) => {
                *first = Value::List([vec![first.clone()], value.into_items()].concat())
            }
            None => entries.push((key, value)),
        }
        while lexer.accept(",") || lexer.accept(";") {}
    }
    Ok(Value::Message(entries))
}

/// Reads the name of a field or an extension, or the type URL of an `Any`.
fn key(lexer: &mut Lexer) -> Result<String> {
    if !lexer.accept("[") {
        return lexer.word();
    }
    let mut name = lexer.word()?;
    if lexer.accept("/") {
        name = format!("{name}/{}", lexer.word()?);
    }
    lexer.require("]")?;
    Ok(format!("[{name}]"))
}
