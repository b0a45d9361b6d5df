//! Reads and writes the declaration of a user.

use crate::core::node::{Node, Reader, Secret};
use crate::core::state::State;
use crate::core::writer::{Writer, insert_rows, secret_path};
use anyhow::Result;
use ottla_access::{
    ANYBODY, Acl, CLUSTER_NAME, Operation, Pattern, Permission, ResourceKind, check_user_name,
};
use std::collections::{BTreeMap, BTreeSet};
use toml_edit::{Array, InlineTable, Table, Value};

const RULES: [(&str, Permission); 2] = [("allow", Permission::Allow), ("deny", Permission::Deny)];

const RESOURCES: [(&str, ResourceKind, Pattern); 8] = [
    ("topic", ResourceKind::Topic, Pattern::Literal),
    ("topic_prefix", ResourceKind::Topic, Pattern::Prefixed),
    ("group", ResourceKind::Group, Pattern::Literal),
    ("group_prefix", ResourceKind::Group, Pattern::Prefixed),
    ("transactional_id", ResourceKind::TransactionalId, Pattern::Literal),
    ("transactional_id_prefix", ResourceKind::TransactionalId, Pattern::Prefixed),
    ("cluster", ResourceKind::Cluster, Pattern::Literal),
    ("cluster_prefix", ResourceKind::Cluster, Pattern::Prefixed),
];

pub(crate) struct User {
    pub(in crate::core) password: Option<Secret>,
    pub(super) is_superuser: bool,
    pub(super) acls: BTreeSet<Acl>,
}

fn operation_name(operation: Operation) -> String {
    let name = operation.to_string();
    let (first, second) = name.split_at(name.rfind(char::is_uppercase).unwrap_or(0));
    format!("{first}_{second}").trim_start_matches('_').to_lowercase()
}

pub(in crate::core) fn parse(node: &Node, read: Reader<'_>) -> Result<User> {
    node.check_keys(&["password_file", "superuser", "allow", "deny", "absent"])?;
    let mut password = node.optional("password_file", |it| it.secret(read))?;
    if let Some(Secret { at, text: Some(text), .. }) = &mut password {
        // As for a client's `--password-file`.
        *text = text
            .lines()
            .next()
            .filter(|it| !it.is_empty())
            .ok_or_else(|| at.error("the first line of the file is empty"))?
            .to_owned();
    }
    let is_superuser = node.optional("superuser", Node::flag)?.unwrap_or_default();
    if is_superuser || password.is_some() {
        check_user_name(&node.key, password.is_some()).map_err(|it| node.at.error(it))?;
    }

    let names = Vec::from_iter(Operation::ALL.iter().map(|it| operation_name(*it)));
    let (names, mut acls) = (Vec::from_iter(names.iter().map(String::as_str)), BTreeSet::new());
    for (rule, permission) in RULES
        .into_iter()
        .flat_map(|(key, permission)| node.list(key).iter().map(move |it| (it, permission)))
    {
        rule.check_keys(&[&["operations", "host"][..], &RESOURCES.map(|it| it.0)].concat())?;
        let host = rule.optional("host", Node::text)?.unwrap_or_else(|| ANYBODY.to_owned());
        let resources = Vec::from_iter(RESOURCES.into_iter().flat_map(|(key, kind, pattern)| {
            rule.list(key).iter().map(move |it| (it, kind, pattern))
        }));
        if resources.is_empty() || rule.list("operations").is_empty() {
            return Err(rule.at.error("an ACL needs `operations`, and a resource such as `topic`"));
        }
        for word in rule.list("operations") {
            let operation = word.word(&names)?.replace('_', "").parse()?;
            for &(resource, kind, pattern) in &resources {
                let name = if kind == ResourceKind::Cluster && resource.text()? == "true" {
                    CLUSTER_NAME.to_owned()
                } else {
                    resource.text()?
                };
                let acl = Acl {
                    kind,
                    name,
                    pattern,
                    user: node.key.clone(),
                    host: host.clone(),
                    operation,
                    permission,
                };
                acl.validate().map_err(|it| {
                    resource.at.error(it.replace("a prefixed pattern", "`topic_prefix`"))
                })?;
                acls.insert(acl);
            }
        }
    }
    Ok(User { password, is_superuser, acls })
}

/// The key and the rows of each kind of rule. A row has all operations on one resource.
pub(super) fn rules<'a>(
    acls: impl Iterator<Item = &'a Acl> + Clone,
) -> [(&'static str, Vec<InlineTable>); 2] {
    RULES.map(|(key, permission)| {
        let mut grouped = BTreeMap::<_, Array>::new();
        for acl in acls.clone().filter(|it| it.permission == permission) {
            grouped
                .entry((acl.kind, &acl.name, acl.pattern, &acl.host))
                .or_default()
                .push(operation_name(acl.operation));
        }
        let rows = grouped.into_iter().map(|((kind, name, pattern, host), operations)| {
            let name = if kind == ResourceKind::Cluster && name == CLUSTER_NAME {
                Value::from(true)
            } else {
                name.into()
            };
            let resource =
                RESOURCES.iter().find(|it| (it.1, it.2) == (kind, pattern)).map(|it| (it.0, name));
            [
                Some(("operations", operations.into())),
                resource,
                (host != ANYBODY).then(|| ("host", host.into())),
            ]
            .into_iter()
            .flatten()
            .collect()
        });
        (key, rows.collect())
    })
}

pub(in crate::core) fn export(writer: &mut Writer<'_>, state: &State) {
    for name in BTreeSet::from_iter(state.users.keys().chain(state.acls.keys())) {
        let (user, mut table) = (state.users.get(name), Table::new());
        table.extend(
            user.filter(|it| !it.credentials.is_empty())
                .map(|_| ("password_file", secret_path(name, "password"))),
        );
        table.extend(user.filter(|it| it.superuser).map(|_| ("superuser", true)));
        for (key, rows) in rules(state.acls.get(name).into_iter().flatten()) {
            insert_rows(&mut table, key, rows);
        }
        writer.add("users", name, table);
    }
}
