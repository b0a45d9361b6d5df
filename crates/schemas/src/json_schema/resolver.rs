//! Resolves `$ref` within a schema and its registered references. URIs are only names: nothing is
//! ever fetched.

use super::document::{Json, Kind};
use super::syntax::Draft;
use anyhow::{Context as _, ensure};
use percent_encoding::percent_decode_str;
use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use url::Url;

const MAX_RESOURCES: usize = 10_000;
const MAX_URI_BYTES: usize = 2048;

/// A document, or a subschema with its own `$id`.
struct Resource<'a> {
    root: Json<'a>,
    uri: Url,
    draft: Draft,
}

pub(super) struct Resolver<'a> {
    pub(super) root: Json<'a>,
    references: BTreeMap<&'a str, Json<'a>>,
    resources: Vec<Resource<'a>>,
    /// The resource that contains each position.
    owners: Vec<usize>,
    by_uri: HashMap<Url, Json<'a>>,
    /// By the parent's position and a segment of a JSON Pointer.
    children: HashMap<(usize, Cow<'a, str>), Json<'a>>,
    /// By resource and name.
    anchors: HashMap<usize, HashMap<&'a str, Json<'a>>>,
    /// By resource and name. `$recursiveAnchor` has the empty name.
    pub(super) dynamic_anchors: BTreeMap<(usize, &'a str), Json<'a>>,
}

impl<'a> Resolver<'a> {
    /// `documents` is an array of the schema and then one reference for each name.
    pub(super) fn new(
        documents: Json<'a>,
        names: impl Iterator<Item = &'a str>,
    ) -> anyhow::Result<Self> {
        let root = documents.items().next().context("the schema is missing")?;
        let mut resolver = Self {
            root,
            references: names.zip(documents.items().skip(1)).collect(),
            resources: Vec::new(),
            owners: vec![0; documents.size()],
            by_uri: HashMap::new(),
            children: HashMap::new(),
            anchors: HashMap::new(),
            dynamic_anchors: BTreeMap::new(),
        };
        let default_uri = Url::parse("schema://registry/")?;
        let resource = resolver.add_resource(root, default_uri.clone(), Draft::V7)?;
        resolver.index_schema(root, resource)?;
        let base = resolver.resources[resolver.resource(root)].uri.clone();
        for (name, document) in resolver.references.clone() {
            let uri = base.join(name).or_else(|_| default_uri.join(name));
            let uri = uri.unwrap_or_else(|_| default_uri.clone());
            let resource = resolver.add_resource(document, uri, resolver.draft(root))?;
            resolver.index_schema(document, resource)?;
        }
        Ok(resolver)
    }

    fn add_resource(
        &mut self,
        root: Json<'a>,
        mut uri: Url,
        draft: Draft,
    ) -> anyhow::Result<usize> {
        ensure!(self.resources.len() < MAX_RESOURCES, "the schema has over {MAX_RESOURCES} ids");
        ensure!(uri.as_str().len() <= MAX_URI_BYTES, "an id exceeds {MAX_URI_BYTES} bytes");
        uri.set_fragment(None);
        let declared = root.get("$schema").and_then(|uri| Draft::from_uri(uri.text()));
        self.by_uri.entry(uri.clone()).or_insert(root);
        self.resources.push(Resource { root, uri, draft: declared.unwrap_or(draft) });
        Ok(self.resources.len() - 1)
    }

    fn index_schema(&mut self, schema: Json<'a>, mut resource: usize) -> anyhow::Result<()> {
        let Resource { root, draft, .. } = self.resources[resource];
        let string = |keyword| draft.get(schema, keyword)?.as_str();
        if let Some(id) = string("$id").or(string("id")) {
            let (address, anchor) = id.split_once('#').unwrap_or((id, ""));
            if !address.is_empty()
                && let Ok(uri) = self.resources[resource].uri.join(address)
            {
                // Before 2019-09, an id next to `$ref` does not change the base URI.
                let is_root = root.position == schema.position;
                if is_root || draft.is_modern() || string("$ref").is_none() {
                    resource = self.add_resource(schema, uri, draft)?;
                } else {
                    self.add_resource(schema, uri, draft)?;
                }
            }
            if !anchor.is_empty() {
                self.anchors.entry(resource).or_default().insert(anchor, schema);
            }
        }
        for name in [string("$anchor"), string("$dynamicAnchor")].into_iter().flatten() {
            self.anchors.entry(resource).or_default().insert(name, schema);
        }
        let recursive = self.resources[resource].root.position == schema.position
            && draft.get(schema, "$recursiveAnchor").is_some_and(Json::is_true);
        if let Some(name) = string("$dynamicAnchor").or(recursive.then_some("")) {
            self.dynamic_anchors.insert((resource, name), schema);
        }
        for (key, child) in self.index_children(schema, resource) {
            match &*key {
                "enum" | "const" | "default" | "examples" => self.index_data(child, resource),
                "properties" | "patternProperties" | "definitions" | "$defs" | "dependencies"
                | "dependentSchemas" => {
                    for (_, subschema) in self.index_children(child, resource) {
                        self.index_schema(subschema, resource)?;
                    }
                }
                _ => self.index_schema(child, resource)?,
            }
        }
        Ok(())
    }

    /// Ids have no meaning inside literal values, but pointers may lead there.
    fn index_data(&mut self, value: Json<'a>, resource: usize) {
        for (_, child) in self.index_children(value, resource) {
            self.index_data(child, resource);
        }
    }

    fn index_children(
        &mut self,
        parent: Json<'a>,
        resource: usize,
    ) -> Vec<(Cow<'a, str>, Json<'a>)> {
        self.owners[parent.position] = resource;
        let items = parent.items().enumerate().map(|(at, item)| (Cow::from(at.to_string()), item));
        let members = parent.members().map(|(key, value)| (Cow::from(key), value));
        let children: Vec<_> = items
            .chain(members)
            .filter(|(_, child)| matches!(child.kind(), Kind::Object | Kind::Array | Kind::Boolean))
            .collect();
        for (key, child) in &children {
            self.children.insert((parent.position, key.clone()), *child);
        }
        children
    }

    pub(super) fn resource(&self, schema: Json) -> usize {
        self.owners[schema.position]
    }

    pub(super) fn draft(&self, schema: Json) -> Draft {
        self.resources[self.resource(schema)].draft
    }

    /// Describes where a subschema is, for error messages.
    pub(super) fn locate(&self, schema: Json) -> String {
        let found = self.references.iter().find(|(_, root)| root.contains(schema.position));
        let (name, root) = found.unwrap_or((&"the schema", &self.root));
        match root.path_to(schema.position).as_str() {
            "" => format!("in {name}"),
            path => format!("in {name} at {path}"),
        }
    }

    pub(super) fn resolve(&self, from: Json, reference: &str) -> anyhow::Result<Json<'a>> {
        self.find(from, reference).with_context(|| {
            format!("$ref {reference:?} is not in the schema or its registered references")
        })
    }

    fn find(&self, from: Json, reference: &str) -> Option<Json<'a>> {
        let (address, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let fragment = percent_decode_str(fragment).decode_utf8().ok()?;
        let base = &self.resources[self.resource(from)];
        if address.is_empty() {
            // Before 2019-09, Confluent starts at the document's root even below another id.
            return self.follow(base.root, &fragment).or_else(|| {
                let mut documents = std::iter::once(&self.root).chain(self.references.values());
                self.follow(*documents.find(|root| root.contains(from.position))?, &fragment)
            });
        }
        if let Some(document) = self.references.get(reference).filter(|_| !fragment.is_empty()) {
            return Some(*document);
        }
        let by_uri = base.uri.join(address).ok().and_then(|uri| self.by_uri.get(&uri));
        let by_name = || {
            self.references.get(address).or(self.references.get(address.trim_start_matches("./")))
        };
        self.follow(*by_uri.or_else(by_name)?, &fragment)
    }

    fn follow(&self, root: Json<'a>, fragment: &str) -> Option<Json<'a>> {
        let walk = |pointer: &str| {
            pointer.strip_prefix('/')?.split('/').try_fold(root, |parent, segment| {
                let key = segment.replace("~1", "/").replace("~0", "~");
                self.children.get(&(parent.position, key.into())).copied()
            })
        };
        if fragment.is_empty() {
            return Some(root);
        }
        let anchor = self.anchors.get(&self.resource(root)).and_then(|names| names.get(fragment));
        walk(fragment)
            .or(anchor.copied())
            // Confluent also finds the entries of `definitions` under `$defs`.
            .or_else(|| walk(&format!("/definitions/{}", fragment.strip_prefix("/$defs/")?)))
    }
}
