//! Parses a crate's modules, and records the paths that their non-test code mentions.

use crate::workspace::read;
use proc_macro2::{Span, TokenStream, TokenTree};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use syn::punctuated::Punctuated;
use syn::visit::{self, Visit};
use syn::{Item, Meta, Token, UseTree};

/// The segments of a path. The root module's path is empty.
pub(crate) type Segments = Vec<String>;

/// The modules of one library or binary, by path. Test modules are omitted.
#[derive(Default)]
pub(crate) struct Modules(pub(crate) BTreeMap<Segments, Module>);

#[derive(Default)]
pub(crate) struct Module {
    pub(crate) file: PathBuf,
    /// Also has method names and the keywords `async` and `await`, as paths of one segment.
    pub(crate) references: Vec<Reference>,
    /// The names of its own items.
    pub(crate) items: BTreeSet<String>,
    /// The paths of its top-level `use` declarations, by the name that they introduce.
    pub(crate) imports: BTreeMap<String, Segments>,
    /// The paths before `::*` in those declarations.
    pub(crate) globs: Vec<Segments>,
}

pub(crate) struct Reference {
    pub(crate) path: Segments,
    pub(crate) line: usize,
}

impl Modules {
    /// Follows the `mod` declarations from a crate's root file.
    pub(crate) fn load(root: &Path) -> Self {
        let mut modules = Self::default();
        modules.add(&[], root, root.parent().expect("a folder"), &parse(root));
        modules
    }

    /// Parses a crate whose modules are all inline.
    pub(crate) fn from_source(source: &str) -> Self {
        let file = syn::parse_file(source).expect("valid Rust");
        let mut modules = Self::default();
        modules.add(&[], Path::new("lib.rs"), Path::new(""), &file.items);
        modules
    }

    /// Adds a module and its descendants, whose files are in `folder`.
    fn add(&mut self, path: &[String], file: &Path, folder: &Path, items: &[Item]) {
        let mut module = Module { file: file.to_owned(), ..Module::default() };
        for item in items {
            match item {
                Item::Mod(child) if child.attrs.iter().any(is_test_only) => {}
                Item::Mod(child) => {
                    let has_path = child.attrs.iter().any(|it| it.path().is_ident("path"));
                    assert!(!has_path, "{}: #[path] is not supported", file.display());
                    let name = child.ident.to_string();
                    let (folder, path) = (folder.join(&name), [path, &[name]].concat());
                    if let Some((_, items)) = &child.content {
                        self.add(&path, file, &folder, items);
                    } else {
                        let flat = folder.with_extension("rs");
                        let file = if flat.exists() { flat } else { folder.join("mod.rs") };
                        self.add(&path, &file, &folder, &parse(&file));
                    }
                }
                item => module.add(item),
            }
        }
        self.0.insert(path.to_vec(), module);
    }
}

impl Module {
    fn add(&mut self, item: &Item) {
        let mut collector = Collector::default();
        visit::visit_item(&mut collector, item);
        if collector.is_test_only {
            return;
        }
        self.references.append(&mut collector.references);
        let name = match item {
            Item::Const(item) => &item.ident,
            Item::Enum(item) => &item.ident,
            Item::Fn(item) => &item.sig.ident,
            Item::Static(item) => &item.ident,
            Item::Struct(item) => &item.ident,
            Item::Trait(item) => &item.ident,
            Item::Type(item) => &item.ident,
            Item::Use(item) => {
                for (name, Reference { path, .. }) in flatten(&item.tree, &[]) {
                    match name {
                        Some(name) => drop(self.imports.insert(name, path)),
                        None => self.globs.push(path),
                    }
                }
                return;
            }
            _ => return,
        };
        self.items.insert(name.to_string());
    }
}

fn parse(file: &Path) -> Vec<Item> {
    let parsed = syn::parse_file(&read(file));
    parsed.unwrap_or_else(|error| panic!("{}: {error}", file.display())).items
}

/// Whether the attribute is `cfg(test)` or `cfg(all(test, …))`.
fn is_test_only(attribute: &syn::Attribute) -> bool {
    fn requires_test(meta: &Meta) -> bool {
        match meta {
            Meta::Path(path) => path.is_ident("test"),
            Meta::List(list) if list.path.is_ident("all") => list
                .parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated)
                .is_ok_and(|all| all.iter().any(requires_test)),
            _ => false,
        }
    }
    attribute.path().is_ident("cfg") && attribute.parse_args().is_ok_and(|it| requires_test(&it))
}

/// Expands a `use` tree into paths, each with the name that it introduces. A glob has no name.
fn flatten(tree: &UseTree, prefix: &[String]) -> Vec<(Option<String>, Reference)> {
    let extend = |ident: &syn::Ident| match ident == "self" && !prefix.is_empty() {
        true => prefix.to_vec(),
        false => [prefix, &[ident.to_string()]].concat(),
    };
    let (name, path, span) = match tree {
        UseTree::Path(tree) => return flatten(&tree.tree, &extend(&tree.ident)),
        UseTree::Group(group) => {
            return group.items.iter().flat_map(|tree| flatten(tree, prefix)).collect();
        }
        UseTree::Name(it) => (extend(&it.ident).pop(), extend(&it.ident), it.ident.span()),
        UseTree::Rename(it) => (Some(it.rename.to_string()), extend(&it.ident), it.ident.span()),
        UseTree::Glob(glob) => (None, prefix.to_vec(), glob.star_token.span),
    };
    vec![(name, Reference { path, line: span.start().line })]
}

#[derive(Default)]
struct Collector {
    references: Vec<Reference>,
    /// The node that is being visited has `cfg(test)`.
    is_test_only: bool,
}

impl Collector {
    fn push(&mut self, path: Segments, span: Span) {
        self.references.push(Reference { path, line: span.start().line });
    }

    /// Finds paths in the arguments of a macro or attribute, which `syn` leaves unparsed.
    fn scan(&mut self, tokens: TokenStream) {
        // The number of colons since the last identifier, if nothing else followed it.
        let mut colons = None;
        for token in tokens {
            colons = match token {
                TokenTree::Punct(punct) if punct.as_char() == ':' => colons.map(|n| n + 1),
                TokenTree::Ident(ident) => {
                    match self.references.last_mut() {
                        Some(last) if colons == Some(2) => last.path.push(ident.to_string()),
                        _ => self.push(vec![ident.to_string()], ident.span()),
                    }
                    Some(0)
                }
                TokenTree::Group(group) => {
                    self.scan(group.stream());
                    None
                }
                _ => None,
            };
        }
    }
}

/// Defines visitors that discard the references of a node with `cfg(test)`.
macro_rules! skip_test_only {
    ($($method:ident: $node:ident),*) => {$(
        fn $method(&mut self, node: &syn::$node) {
            let (count, outer) = (self.references.len(), std::mem::take(&mut self.is_test_only));
            visit::$method(self, node);
            if std::mem::replace(&mut self.is_test_only, outer) {
                self.references.truncate(count);
            }
        }
    )*};
}

impl Visit<'_> for Collector {
    skip_test_only!(
        visit_item: Item, visit_impl_item: ImplItem, visit_trait_item: TraitItem,
        visit_foreign_item: ForeignItem, visit_stmt: Stmt, visit_expr: Expr, visit_arm: Arm,
        visit_field: Field, visit_field_value: FieldValue, visit_field_pat: FieldPat,
        visit_variant: Variant, visit_fn_arg: FnArg, visit_pat: Pat,
        visit_generic_param: GenericParam, visit_bare_fn_arg: BareFnArg
    );

    fn visit_attribute(&mut self, attribute: &syn::Attribute) {
        self.is_test_only |= is_test_only(attribute);
        visit::visit_attribute(self, attribute);
    }

    /// `pub(super)` and `pub(in …)` do not use the module that they name.
    fn visit_visibility(&mut self, _: &syn::Visibility) {}

    fn visit_use_tree(&mut self, tree: &UseTree) {
        self.references.extend(flatten(tree, &[]).into_iter().map(|(_, reference)| reference));
    }

    fn visit_path(&mut self, path: &syn::Path) {
        let segments = path.segments.iter().map(|segment| segment.ident.to_string());
        self.push(segments.collect(), path.segments[0].ident.span());
        visit::visit_path(self, path);
    }

    fn visit_macro(&mut self, call: &syn::Macro) {
        self.visit_path(&call.path);
        self.scan(call.tokens.clone());
    }

    fn visit_meta_list(&mut self, list: &syn::MetaList) {
        self.scan(list.tokens.clone());
    }

    fn visit_expr_method_call(&mut self, call: &syn::ExprMethodCall) {
        self.push(vec![call.method.to_string()], call.method.span());
        visit::visit_expr_method_call(self, call);
    }

    fn visit_signature(&mut self, signature: &syn::Signature) {
        if let Some(keyword) = signature.asyncness {
            self.push(vec!["async".to_owned()], keyword.span);
        }
        visit::visit_signature(self, signature);
    }

    fn visit_expr_async(&mut self, block: &syn::ExprAsync) {
        self.push(vec!["async".to_owned()], block.async_token.span);
        visit::visit_expr_async(self, block);
    }

    fn visit_expr_await(&mut self, expression: &syn::ExprAwait) {
        self.push(vec!["await".to_owned()], expression.await_token.span);
        visit::visit_expr_await(self, expression);
    }
}
