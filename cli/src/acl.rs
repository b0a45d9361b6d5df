//! `ottla acl`: what users may do.

use crate::connection::Connection;
use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use ottla_access::{ANYBODY, Acl, CLUSTER_NAME, Operation, Pattern, Permission, ResourceKind};
use ottla_cli::failure::warn;
use ottla_cli::output::{self, Format, table};
use ottla_client::v1;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::process::ExitCode;

/// Manage access control lists (ACLs) for topics, groups and the cluster.
///
/// When `access_control` is enabled, requests are denied unless an ACL allows them, and a deny ACL
/// overrides any allow ACL. Operations have the same meaning as in Kafka: Write, Read, Delete and
/// Alter each imply Describe.
#[derive(Subcommand)]
pub(crate) enum Command {
    /// Add ACLs that allow or deny operations for a user.
    #[command(after_help = "\
Examples:
  ottla acl add alice write --topic orders
  ottla acl add billing read --topic-prefix orders. --group billing
  ottla acl add alice create,delete --topic-prefix alice.
  ottla acl add shop write --topic orders --transactional-id-prefix shop-
  ottla acl add '*' read --topic public
  ottla acl add bob all --topic secrets --deny")]
    Add(Change),
    /// Remove ACLs. Takes the same arguments as `add`.
    #[command(after_help = "\
Examples:
  ottla acl remove alice write --topic orders")]
    Remove(Change),
    /// List ACLs, optionally for a single user.
    #[command(after_help = "\
Examples:
  ottla acl list
  ottla acl list --of alice --format json")]
    List(List),
    /// Check whether a user is allowed an operation, and explain why. Exits with 1 if denied.
    #[command(after_help = "\
Examples:
  ottla acl check alice write --topic orders
  ottla acl check bob read --group billing --host 10.0.0.7")]
    Check(Check),
}

#[derive(clap::Args)]
pub(crate) struct Change {
    /// User name, or `*` for all users.
    #[arg(value_name = "USER")]
    of_user: String,

    /// Read, Write, Create, Delete, Alter, Describe, AlterConfigs, DescribeConfigs, All, …
    #[arg(value_name = "OPERATION[,…]", value_delimiter = ',', required = true)]
    operations: Vec<Operation>,

    #[command(flatten)]
    resources: Resources,

    /// Client IP address, or a CIDR range such as 10.0.0.0/8.
    #[arg(long, value_name = "ADDRESS", default_value = ANYBODY, value_parser = NonEmptyStringValueParser::new())]
    host: String,

    /// Deny the operations instead of allowing them.
    #[arg(long)]
    deny: bool,

    #[command(flatten)]
    connection: Connection,
}

/// `*` stands for all names.
#[derive(clap::Args)]
#[group(required = true, multiple = true)]
struct Resources {
    /// Topic name, or `*` for all topics. This and the other name and prefix flags may be repeated.
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,

    /// All topics with this name prefix.
    #[arg(long, value_name = "PREFIX")]
    topic_prefix: Vec<String>,

    /// Consumer group name, or `*` for all groups.
    #[arg(long, value_name = "NAME")]
    group: Vec<String>,

    /// All groups with this name prefix.
    #[arg(long, value_name = "PREFIX")]
    group_prefix: Vec<String>,

    /// Transactional ID, or `*` for all IDs.
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,

    /// All transactional IDs with this prefix.
    #[arg(long, value_name = "PREFIX")]
    transactional_id_prefix: Vec<String>,

    /// The cluster resource, which covers nodes, configuration, users and topic creation.
    #[arg(long)]
    cluster: bool,
}

#[derive(clap::Args)]
pub(crate) struct List {
    /// List only the ACLs of this user.
    #[arg(long, value_name = "USER")]
    of: Option<String>,

    #[command(flatten)]
    connection: Connection,
}

#[derive(clap::Args)]
pub(crate) struct Check {
    /// User name.
    #[arg(value_name = "USER")]
    of_user: String,

    /// Operation to check, such as write.
    #[arg(value_name = "OPERATION")]
    operation: Operation,

    #[command(flatten)]
    of: Resource,

    /// Client IP address.
    #[arg(long, value_name = "ADDRESS", default_value = "")]
    host: String,

    #[command(flatten)]
    connection: Connection,
}

#[derive(clap::Args)]
#[group(required = true, multiple = false)]
struct Resource {
    /// Topic name.
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,

    /// Consumer group name.
    #[arg(long, value_name = "NAME")]
    group: Option<String>,

    /// Transactional ID.
    #[arg(long, value_name = "ID")]
    transactional_id: Option<String>,

    /// The cluster resource.
    #[arg(long)]
    cluster: bool,
}

pub(crate) async fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Add(change) => {
            change.doubts().iter().for_each(|doubt| warn(doubt, change.connection.format));
            let (added, _) =
                change.connection.client().await?.admin().alter_acls(change.acls(), vec![]).await?;
            told(change.connection.format, "added", added)?;
        }
        Command::Remove(change) => {
            let (_, removed) =
                change.connection.client().await?.admin().alter_acls(vec![], change.acls()).await?;
            told(change.connection.format, "removed", removed)?;
        }
        Command::List(args) => list(&args).await?,
        Command::Check(args) => return check(args).await,
    }
    Ok(ExitCode::SUCCESS)
}

fn told(format: Format, what: &str, count: u32) -> anyhow::Result<()> {
    let acls = if count == 1 { "ACL" } else { "ACLs" };
    Ok(format.print(|| format!("{what} {count} {acls}"), || json!({ what: count }))?)
}

impl Change {
    /// Warnings about ACLs that are valid, but probably not what was meant.
    fn doubts(&self) -> Vec<String> {
        let acls: Vec<_> = self.acls().iter().filter_map(parse).collect();
        let is_used = |it: &&Operation| acls.iter().any(|acl| acl.kind.has_operation(**it));
        let unused = self.operations.iter().filter(|operation| !is_used(operation));
        let unused =
            unused.map(|operation| format!("no request needs {operation} on these resources"));
        let globs = acls.iter().filter(|acl| acl.name != ANYBODY && acl.name.contains('*'));
        let globs =
            BTreeSet::from_iter(globs.filter(|acl| acl.validate().is_ok()).map(|acl| &acl.name));
        unused
            .chain(globs.iter().map(|name| format!("`*` in {name:?} is not a wildcard")))
            .collect()
    }

    /// One for each operation on each resource.
    fn acls(&self) -> Vec<v1::Acl> {
        let permission = if self.deny { Permission::Deny } else { Permission::Allow };
        let Resources {
            topic,
            topic_prefix,
            group,
            group_prefix,
            transactional_id,
            transactional_id_prefix,
            cluster,
        } = &self.resources;
        let of = |kind, pattern, names: &[String]| {
            names.iter().map(|name| (kind, pattern, name.clone())).collect::<Vec<_>>()
        };
        let cluster = cluster.then(|| CLUSTER_NAME.to_owned());
        let resources = [
            of(ResourceKind::Topic, Pattern::Literal, topic),
            of(ResourceKind::Topic, Pattern::Prefixed, topic_prefix),
            of(ResourceKind::Group, Pattern::Literal, group),
            of(ResourceKind::Group, Pattern::Prefixed, group_prefix),
            of(ResourceKind::TransactionalId, Pattern::Literal, transactional_id),
            of(ResourceKind::TransactionalId, Pattern::Prefixed, transactional_id_prefix),
            of(ResourceKind::Cluster, Pattern::Literal, cluster.as_slice()),
        ];
        let acl = |(kind, pattern, name): (ResourceKind, Pattern, String), operation: Operation| {
            v1::Acl {
                kind: kind.code().into(),
                name,
                pattern: pattern.code().into(),
                user: self.of_user.clone(),
                host: self.host.clone(),
                operation: operation.code().into(),
                permission: permission.code().into(),
            }
        };
        let resources = resources.into_iter().flatten();
        resources
            .flat_map(|resource| {
                self.operations.iter().map(move |operation| acl(resource.clone(), *operation))
            })
            .collect()
    }
}

/// The word for a number, or the number.
fn word<T: ToString>(code: i32, of_code: impl Fn(i8) -> Option<T>) -> String {
    let known = i8::try_from(code).ok().and_then(of_code);
    known.map_or_else(|| code.to_string(), |word| word.to_string())
}

async fn list(args: &List) -> anyhow::Result<()> {
    let mut acls = args.connection.client().await?.admin().list_acls().await?;
    if let Some(user) = &args.of {
        acls.retain(|acl| acl.user == *user);
    }
    // Earlier releases accepted such ACLs.
    for acl in acls.iter().filter_map(parse) {
        if let Err(why) = acl.validate() {
            warn(&format!("\"{acl}\" never matches: {why}"), args.connection.format);
        }
    }
    if args.connection.format == Format::Json {
        let acls: Vec<Value> = acls.iter().map(shown_json).collect();
        return Ok(output::json(&json!({ "acls": acls }))?);
    }
    let head = ["USER", "RULE", "OPERATION", "RESOURCE", "NAME", "HOST"];
    let rows = acls.into_iter().map(|acl| {
        let is_prefix = acl.pattern() == v1::AclPattern::Prefixed;
        vec![
            acl.user.clone(),
            word(acl.permission, Permission::of_code).to_lowercase(),
            word(acl.operation, Operation::of_code),
            word(acl.kind, ResourceKind::of_code).to_lowercase(),
            if is_prefix { format!("{}…", acl.name) } else { acl.name },
            acl.host,
        ]
    });
    Ok(output::line(&table(&head, rows))?)
}

/// Returns `None` if a later release has added one of its numbers.
fn parse(acl: &v1::Acl) -> Option<Acl> {
    let code = |number: i32| i8::try_from(number).unwrap_or(-1);
    Some(Acl {
        kind: ResourceKind::of_code(code(acl.kind))?,
        name: acl.name.clone(),
        pattern: Pattern::of_code(code(acl.pattern))?,
        user: acl.user.clone(),
        host: acl.host.clone(),
        operation: Operation::of_code(code(acl.operation))?,
        permission: Permission::of_code(code(acl.permission))?,
    })
}

fn shown_json(acl: &v1::Acl) -> Value {
    json!({
        "user": acl.user,
        "permission": word(acl.permission, Permission::of_code),
        "operation": word(acl.operation, Operation::of_code),
        "resource": word(acl.kind, ResourceKind::of_code),
        "name": acl.name,
        "pattern": word(acl.pattern, Pattern::of_code),
        "host": acl.host,
    })
}

async fn check(args: Check) -> anyhow::Result<ExitCode> {
    let (kind, name) = match (args.of.topic, args.of.group, args.of.transactional_id) {
        (Some(topic), ..) => (ResourceKind::Topic, topic),
        (_, Some(group), _) => (ResourceKind::Group, group),
        (.., Some(id)) => (ResourceKind::TransactionalId, id),
        _ => (ResourceKind::Cluster, CLUSTER_NAME.to_owned()),
    };
    let request = v1::CheckAccessRequest {
        user: args.of_user,
        host: args.host,
        operation: args.operation.code().into(),
        kind: kind.code().into(),
        name,
    };
    let answer = args.connection.client().await?.admin().check_access(request).await?;
    let word = if answer.allowed { "allowed" } else { "refused" };
    let text = || format!("{word}: {}", answer.because);
    let acl = answer.acl.as_ref().map(shown_json);
    let json = || json!({ "allowed": answer.allowed, "because": answer.because, "acl": acl });
    args.connection.format.print(text, json)?;
    Ok(if answer.allowed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
