//! Loads a file's imports from memory and qualifies its names. As in Confluent's registry, a
//! missing import is ignored, and every reference and built-in file is visible without an import.

use super::built_in::BUILT_IN;
use super::syntax::{
    File, ImportKind, Kind, MAX_NAME_BYTES, Node, ScalarClass, Value, extension_name,
};
use super::{decompiler, parser};
use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorPool, ReflectMessage as _};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::LazyLock;

/// The path under which the schema itself is compiled.
const ROOT: &str = "ottla-root-schema.proto";
const MAX_REFERENCES: usize = 1000;
const MAX_ELEMENTS: usize = 100_000;
const MAX_TOTAL_NAME_BYTES: usize = 16 * 1024 * 1024;
/// `prost-reflect` searches extensions and their ranges linearly.
const MAX_EXTENSIONS: usize = 2000;
/// Resolving a name takes one lookup for each part of its scope.
const MAX_SCOPE_PARTS: usize = 48;

static BUILT_IN_FILES: LazyLock<BTreeMap<String, File>> = LazyLock::new(|| {
    let pool = DescriptorPool::global();
    let standard = pool.files().map(|it| (it.name().to_owned(), decompile(&it.encode_to_vec())));
    let others = BUILT_IN.iter().map(|(path, text)| {
        ((*path).to_owned(), parser::parse(&format!("syntax = 'proto3'; {text}")))
    });
    standard.chain(others).filter_map(|(path, file)| Some((path, file.ok()?))).collect()
});

static BUILT_IN_SYMBOLS: LazyLock<Symbols> = LazyLock::new(|| {
    let mut symbols = Symbols::default();
    BUILT_IN_FILES.iter().for_each(|(path, file)| symbols.declare(&file.package, "", path));
    symbols
});

/// A file in which every resolved name is fully qualified, with a leading dot.
pub(super) struct LinkedFile {
    pub(super) path: String,
    pub(super) file: File,
    /// The positions of the files that this one imports or uses.
    pub(super) dependencies: BTreeSet<usize>,
    /// The positions of the files that an import of this one makes visible.
    exports: BTreeSet<usize>,
    /// The imports that a compiler needs: the existing ones, and those that the text omits.
    pub(super) imports: Vec<(ImportKind, String)>,
    pub(super) has_extensions: bool,
    pub(super) undefined_type: Option<String>,
}

pub(super) struct FileSet {
    /// Each file follows its dependencies.
    pub(super) imported: Vec<LinkedFile>,
    pub(super) root: LinkedFile,
    /// The number of declarations, options and option values.
    pub(super) elements: usize,
    /// The total length of the qualified names that were declared or looked up.
    pub(super) name_bytes: usize,
}

/// Returns the descriptor if the schema is in base64. Protobuf text is never valid base64.
pub(super) fn descriptor_bytes(schema: &str) -> Option<Vec<u8>> {
    STANDARD_NO_PAD.decode(schema.trim().trim_end_matches('=')).ok().filter(|it| !it.is_empty())
}

/// Parses text, or a descriptor without its custom options.
pub(super) fn read(schema: &str) -> Result<File> {
    descriptor_bytes(schema).map_or_else(|| parser::parse(schema), |bytes| decompile(&bytes))
}

fn decompile(bytes: &[u8]) -> Result<File> {
    decompiler::decompile(bytes, FileDescriptorProto::default().descriptor())
}

pub(super) fn link(file: File, references: &[(String, String)]) -> Result<FileSet> {
    ensure!(references.len() <= MAX_REFERENCES, "there are more than {MAX_REFERENCES} references");
    let sources = references.iter().map(|(path, text)| (&**path, &**text)).collect();
    let mut linker = Linker { sources, ..Linker::default() };
    for (path, _) in references {
        ensure!(path.len() <= MAX_NAME_BYTES, "a reference's name exceeds {MAX_NAME_BYTES} bytes");
        ensure!(path != ROOT, "the reference name {ROOT} is reserved");
        linker.load(path)?;
    }
    let root = linker.link(ROOT, file)?;
    let Linker { files: imported, elements, name_bytes, .. } = linker;
    Ok(FileSet { imported, root, elements, name_bytes })
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Namespace {
    Types,
    Extensions,
}

/// Maps qualified names to the paths of their files.
#[derive(Default)]
struct Symbols<'a>(HashMap<(Namespace, String), &'a str>);

impl<'a> Symbols<'a> {
    fn declare(&mut self, parent: &Node, scope: &str, path: &'a str) {
        let scope = parent.inner_scope(scope);
        for node in &parent.children {
            self.declare(node, &scope, path);
            let namespace = match node.kind {
                Kind::Message | Kind::Enum => Namespace::Types,
                _ if parent.kind == Kind::Extend => Namespace::Extensions,
                _ => continue,
            };
            self.0.insert((namespace, format!("{scope}.{}", node.name)), path);
        }
    }

    /// Searches from the innermost scope outwards, and adds the names that it tries to `bytes`.
    fn find(
        &self,
        namespace: Namespace,
        scope: &str,
        name: &str,
        bytes: &mut usize,
    ) -> Option<(String, &'a str)> {
        let (mut scope, name) = name.strip_prefix('.').map_or((scope, name), |name| ("", name));
        loop {
            let key = (namespace, [scope, name].join("."));
            *bytes += key.1.len();
            if let Some(path) = self.0.get(&key) {
                return Some((key.1, path));
            }
            scope = scope.rsplit_once('.')?.0;
        }
    }
}

#[derive(Default)]
struct Linker<'a> {
    sources: HashMap<&'a str, &'a str>,
    files: Vec<LinkedFile>,
    /// A file has no position while it is being loaded.
    positions: HashMap<&'a str, Option<usize>>,
    symbols: Symbols<'a>,
    elements: usize,
    extensions: usize,
    name_bytes: usize,
}

/// What the names of one file refer to.
#[derive(Default)]
struct Usage<'a> {
    paths: BTreeSet<&'a str>,
    has_extensions: bool,
    undefined_type: Option<String>,
}

impl<'a> Linker<'a> {
    /// Returns the file's position, unless there is no such file.
    fn load(&mut self, path: &str) -> Result<Option<usize>> {
        if let Some(position) = self.positions.get(path) {
            return position.map(Some).with_context(|| format!("{path} is in an import cycle"));
        }
        let source = self.sources.get_key_value(path);
        let (path, file) = match (BUILT_IN_FILES.get_key_value(path), source) {
            // `prost-reflect` relies on the exact definitions of the well-known types.
            (Some((path, file)), _) if source.is_none() || path.starts_with("google/protobuf/") => {
                (&**path, file.clone())
            }
            (_, Some((path, text))) => {
                (*path, read(text).with_context(|| format!("reference {path}"))?)
            }
            _ => return Ok(None),
        };
        self.positions.insert(path, None);
        let linked = self.link(path, file)?;
        let position = Some(self.files.len());
        self.files.push(linked);
        self.positions.insert(path, position);
        Ok(position)
    }

    fn link(&mut self, path: &'a str, mut file: File) -> Result<LinkedFile> {
        self.measure(&file.package, "")?;
        let [mut dependencies, mut visible, mut exports] = [const { BTreeSet::new() }; 3];
        let mut imports = Vec::new();
        for (kind, path) in &file.imports {
            if let Some(position) = self.load(path)?
                && dependencies.insert(position)
            {
                imports.push((*kind, path.clone()));
                let target = if *kind == ImportKind::Public { &mut exports } else { &mut visible };
                // A file's exports include those of the files that it exports.
                if !target.contains(&position) {
                    target.extend(&self.files[position].exports);
                }
            }
        }
        self.symbols.declare(&file.package, "", path);
        let mut usage = Usage::default();
        self.qualify(&mut file.package, "", &mut usage);
        ensure!(
            self.name_bytes <= MAX_TOTAL_NAME_BYTES,
            "the qualified names exceed {MAX_TOTAL_NAME_BYTES} bytes in total"
        );
        let Usage { paths, has_extensions, undefined_type } = usage;
        for used in paths.into_iter().filter(|it| *it != path) {
            let Some(position) = self.load(used)? else { continue };
            dependencies.insert(position);
            if !visible.contains(&position) && !exports.contains(&position) {
                imports.push((ImportKind::Private, used.to_owned()));
            }
        }
        exports.insert(self.files.len());
        let path = path.to_owned();
        Ok(LinkedFile {
            path,
            file,
            dependencies,
            exports,
            imports,
            has_extensions,
            undefined_type,
        })
    }

    /// Applies the limits before qualified names multiply the file's size.
    fn measure(&mut self, node: &Node, scope: &str) -> Result<()> {
        let name_bytes = scope.len() + 1 + node.name.len();
        let is_type = matches!(node.kind, Kind::Message | Kind::Enum);
        ensure!(!is_type || name_bytes <= MAX_NAME_BYTES, "a name exceeds {MAX_NAME_BYTES} bytes");
        self.elements +=
            node.options.iter().map(|it| it.path.len() - 1 + count(&it.value)).sum::<usize>();
        let declarations = match &node.kind {
            Kind::Reserved(ranges) => ranges.len(),
            // A map also declares a message with two fields.
            Kind::Field(field) if field.key.is_some() => 4,
            _ => 1,
        };
        self.elements += declarations;
        self.name_bytes += declarations * name_bytes;
        self.extensions += match &node.kind {
            Kind::Extensions(ranges) => ranges.len(),
            Kind::Extend => node.children.len(),
            _ => 0,
        };
        ensure!(
            self.elements <= MAX_ELEMENTS,
            "there are more than {MAX_ELEMENTS} declarations and options"
        );
        ensure!(
            self.extensions <= MAX_EXTENSIONS,
            "there are more than {MAX_EXTENSIONS} extensions and extension ranges"
        );
        let scope = node.inner_scope(scope);
        ensure!(
            node.children.is_empty() && node.kind != Kind::Package
                || scope.matches('.').count() <= MAX_SCOPE_PARTS,
            "a name has more than {MAX_SCOPE_PARTS} parts"
        );
        node.children.iter().try_for_each(|child| self.measure(child, &scope))
    }

    fn qualify(&mut self, node: &mut Node, scope: &str, usage: &mut Usage<'a>) {
        let scope = node.inner_scope(scope);
        usage.has_extensions |= node.kind == Kind::Extend;
        let names = match &mut node.kind {
            Kind::Field(it) if ScalarClass::of(&it.type_name).is_none() => vec![&mut it.type_name],
            Kind::Method(arguments) => arguments.iter_mut().map(|it| &mut it.type_name).collect(),
            Kind::Extend => vec![&mut node.name],
            _ => Vec::new(),
        };
        for name in names {
            match self.resolve(Namespace::Types, &scope, name, usage) {
                Some(qualified) => *name = qualified,
                None => _ = usage.undefined_type.get_or_insert_with(|| name.clone()),
            }
        }
        for setting in &mut node.options {
            setting.visit_names(&mut |part| {
                if let Some(name) = extension_name(part)
                    && let Some(name) = self.resolve(Namespace::Extensions, &scope, name, usage)
                {
                    *part = format!("[{name}]");
                }
            });
        }
        node.children.iter_mut().for_each(|child| self.qualify(child, &scope, usage));
    }

    fn resolve(
        &mut self,
        namespace: Namespace,
        scope: &str,
        name: &str,
        usage: &mut Usage<'a>,
    ) -> Option<String> {
        // The caller reports the exceeded limit.
        if self.name_bytes > MAX_TOTAL_NAME_BYTES {
            return None;
        }
        let found = self.symbols.find(namespace, scope, name, &mut self.name_bytes);
        let (name, path) = found
            .or_else(|| BUILT_IN_SYMBOLS.find(namespace, scope, name, &mut self.name_bytes))?;
        usage.paths.insert(path);
        Some(name)
    }
}

fn count(value: &Value) -> usize {
    1 + match value {
        Value::List(items) => items.iter().map(count).sum(),
        Value::Message(entries) => entries.iter().map(|(_, value)| count(value)).sum(),
        Value::Word(_) | Value::Text(_) => 0,
    }
}
