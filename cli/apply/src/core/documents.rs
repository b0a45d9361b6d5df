//! Combines files, and selects the part of one cluster.

use super::node::{Node, suggestion};
use anyhow::Result;
use std::collections::BTreeMap;
use std::path::Path;

pub const SECTIONS: [&str; 5] = ["topics", "queues", "schemas", "users", "quotas"];

/// The part for `ottla dev`, whose ids are random.
pub(crate) const DEV: &str = "dev";

/// Selects resources.
#[derive(Default)]
pub struct Scope {
    /// Empty means all.
    pub sections: Vec<String>,
    pub prefix: String,
    /// The files should declare all topics and queues with this prefix.
    pub owned_prefix: Option<String>,
}

impl Scope {
    pub(crate) fn has_section(&self, section: &str) -> bool {
        self.sections.is_empty() || self.sections.iter().any(|it| it == section)
    }

    pub(crate) fn has(&self, section: &str, name: &str) -> bool {
        let user = name.strip_prefix("user:").filter(|_| section == "quotas");
        self.has_section(section)
            && user.into_iter().chain([name]).any(|it| it.starts_with(&self.prefix))
    }
}

/// Declarations by section and name.
pub(super) type Layer = BTreeMap<(&'static str, String), Node>;

struct ClusterPart {
    table: Node,
    id: Option<String>,
    layer: Layer,
}

#[derive(Default)]
pub struct Documents {
    common: Layer,
    clusters: BTreeMap<String, ClusterPart>,
}

fn add_sections(layer: &mut Layer, table: &Node, other_key: &str) -> Result<()> {
    table.check_keys(&[&SECTIONS[..], &[other_key]].concat())?;
    for section in SECTIONS {
        for node in table.get(section).map(Node::children).transpose()?.into_iter().flatten() {
            let mut flat = node.clone();
            flat.get_mut("config").map(Node::flatten).transpose()?;
            if let Some(first) = layer.insert((section, node.key.clone()), flat) {
                return Err(node
                    .at
                    .error(format_args!("`{}` is already declared at {}", node.key, first.at)));
            }
        }
    }
    Ok(())
}

impl Documents {
    /// # Errors
    /// The text is not TOML, has an unknown section, or repeats a declaration.
    pub fn add(&mut self, file: &Path, text: &str) -> Result<()> {
        let root = Node::parse(file, text)?;
        add_sections(&mut self.common, &root, "clusters")?;
        for table in root.get("clusters").map(Node::children).transpose()?.into_iter().flatten() {
            let part = self.clusters.entry(table.key.clone()).or_insert_with(|| ClusterPart {
                table: table.clone(),
                id: None,
                layer: Layer::new(),
            });
            add_sections(&mut part.layer, table, "id")?;
            if let Some(id) = table.optional("id", Node::text)?
                && part.id.replace(id.clone()).is_some_and(|it| it != id)
            {
                return Err(table.at.error(format_args!(
                    "cluster `{}` has another id in an earlier file",
                    table.key
                )));
            }
        }
        Ok(())
    }

    /// The name of the part for a cluster id.
    pub(crate) fn part_of(&self, id: &str) -> Result<Option<&str>> {
        let ids = || {
            self.clusters
                .iter()
                .map(|(name, part)| (&**part.id.as_ref().unwrap_or(name), &part.table))
        };
        match (&Vec::from_iter(ids().filter(|it| it.0 == id))[..], ids().find(|it| it.0 != DEV)) {
            ([], None) => Ok(None),
            ([], Some((_, first))) => {
                let hint = ids().find_map(|it| suggestion(it.0, [id])).unwrap_or_default();
                let known = Vec::from_iter(ids().map(|it| it.0)).join(", ");
                Err(first.at.error(format_args!(
                    "this is cluster `{id}`, but the files are only for {known}{hint}"
                )))
            }
            ([(_, table)], _) => Ok(Some(&table.key)),
            ([(_, first), (_, second), ..], _) => {
                Err(second.at.error(format_args!("cluster `{}` has the same id", first.key)))
            }
        }
    }

    /// A part's declarations, each merged into the common one.
    fn merged<'a>(
        &'a self,
        part: &'a ClusterPart,
    ) -> impl Iterator<Item = ((&'static str, String), Node)> + 'a {
        part.layer.iter().map(|(key, node)| {
            let mut base = self.common.get(key).unwrap_or(node).clone();
            base.overlay(node.clone());
            (key.clone(), base)
        })
    }

    pub(super) fn layer(&self, part: Option<&str>) -> Layer {
        self.common
            .clone()
            .into_iter()
            .chain(
                part.and_then(|it| self.clusters.get(it))
                    .into_iter()
                    .flat_map(|it| self.merged(it)),
            )
            .collect()
    }

    pub(super) fn other_layers(&self, part: Option<&str>) -> impl Iterator<Item = Layer> {
        self.clusters
            .iter()
            .filter(move |it| Some(&**it.0) != part)
            .map(|it| self.merged(it.1).collect())
    }
}
