//! Resolves paths to find which module of a crate uses which.

use crate::source::{Modules, Segments};
use std::collections::{BTreeMap, BTreeSet};

/// Pairs of a module and one that it uses, each with the file and line of one such use.
pub(crate) type Imports = BTreeMap<(Segments, Segments), String>;

/// A name that is re-exported counts as a use of every module on the way to its definition.
pub(crate) fn imports(modules: &Modules) -> Imports {
    let mut imports = Imports::new();
    for (from, module) in &modules.0 {
        // A single name is local or imported, and the import has a reference of its own.
        let has_globs = !module.globs.is_empty();
        for reference in module.references.iter().filter(|it| it.path.len() > 1 || has_globs) {
            let mut resolver = Resolver { modules, visited: BTreeSet::new() };
            for to in resolver.resolve(from, &reference.path).unwrap_or_default() {
                let location = || format!("{}:{}", module.file.display(), reference.line);
                imports.entry((from.clone(), to)).or_insert_with(location);
            }
        }
    }
    imports
}

struct Resolver<'a> {
    modules: &'a Modules,
    /// Ends the search where glob imports form a loop.
    visited: BTreeSet<(Segments, Segments)>,
}

impl Resolver<'_> {
    /// Returns the modules that define or re-export the item, or `None` if `path` does not name
    /// one of this crate.
    fn resolve(&mut self, scope: &[String], path: &[String]) -> Option<Vec<Segments>> {
        let Some((first, rest)) = path.split_first() else { return Some(vec![scope.to_vec()]) };
        let child = [scope, std::slice::from_ref(first)].concat();
        match first.as_str() {
            "crate" => Some(self.member(&[], rest)),
            "self" => Some(self.member(scope, rest)),
            "super" => Some(self.member(scope.split_last()?.1, rest)),
            _ if self.modules.0.contains_key(&child) => Some(self.member(&child, rest)),
            _ => {
                let module = &self.modules.0[scope];
                if module.items.contains(first) {
                    return Some(vec![scope.to_vec()]);
                }
                if !self.visited.insert((scope.to_vec(), path.to_vec())) {
                    return None;
                }
                match module.imports.get(first) {
                    Some(import) if import.first() == Some(first) => None,
                    Some(import) => self.resolve(scope, &[import, rest].concat()),
                    None => module.globs.iter().find_map(|glob| {
                        let source = self.resolve(scope, glob)?.pop()?;
                        self.resolve(&source, path)
                    }),
                }
            }
        }
    }

    /// Resolves a path that is known to be in `scope`, even if a macro defines the item.
    fn member(&mut self, scope: &[String], path: &[String]) -> Vec<Segments> {
        let is_submodule = path.first().is_some_and(|first| {
            first == "super"
                || self.modules.0.contains_key(&[scope, std::slice::from_ref(first)].concat())
        });
        let mut found = self.resolve(scope, path).unwrap_or_default();
        if !is_submodule {
            found.insert(0, scope.to_vec());
        }
        found
    }
}
