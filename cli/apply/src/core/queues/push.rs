//! The `push` of a queue.

use crate::core::node::{Location, Node, Reader, Secret};
use crate::core::plan::{Change, Phase, Plan, Step};
use crate::core::writer::secret_path;
use anyhow::Result;
use ottla_proto::{DEFAULT_PUSH_CONCURRENCY, url_origin, v1};
use toml_edit::Table;

pub(crate) struct Push {
    pub(crate) at: Location,
    /// A value whose file is missing is unset, so that the node keeps its own.
    pub(crate) settings: v1::Push,
    url_file: Option<Secret>,
    secret_file: Secret,
    headers_file: Option<Secret>,
    ca_file: Option<Secret>,
}

impl Push {
    pub(super) fn parse(node: &Node, read: Reader<'_>) -> Result<Self> {
        node.check_keys(&[
            "url",
            "url_file",
            "secret_file",
            "headers_file",
            "ca",
            "ca_file",
            "concurrency",
            "paused",
        ])?;
        node.check_exclusive("url", "url_file")?;
        node.check_exclusive("ca", "ca_file")?;
        node.required("url_file").or_else(|_| node.required("url"))?;
        let file = |key| node.optional(key, |it| it.secret(read));
        let (url_file, headers_file, ca_file) =
            (file("url_file")?, file("headers_file")?, file("ca_file")?);
        let secret_file = node.required("secret_file")?.secret(read)?;
        let text = |key, file: &Option<Secret>| match file {
            Some(file) => Ok(file.text.as_ref().map(|it| it.trim().to_owned())),
            None => node.optional(key, Node::text).map(|it| Some(it.unwrap_or_default())),
        };
        let settings = v1::Push {
            url: text("url", &url_file)?,
            secrets: secret_file
                .text
                .iter()
                .flat_map(|it| it.split_whitespace())
                .map(str::to_owned)
                .collect(),
            paused: node.optional("paused", Node::flag)?,
            max_concurrency: node
                .optional("concurrency", |it| it.number(1))?
                .or(Some(DEFAULT_PUSH_CONCURRENCY)),
            ca: text("ca", &ca_file)?,
            headers: text("headers", &headers_file)?,
        };
        Ok(Self { at: node.at.clone(), settings, url_file, secret_file, headers_file, ca_file })
    }

    /// Each with whether `old` has its value.
    fn files(&self, old: &v1::Push) -> impl Iterator<Item = (&Secret, bool)> {
        let all = [
            (self.url_file.as_ref(), old.url()),
            (Some(&self.secret_file), old.url()),
            (self.headers_file.as_ref(), old.headers()),
            (self.ca_file.as_ref(), old.ca()),
        ];
        all.into_iter().filter_map(|(file, stored)| Some((file?, !stored.is_empty())))
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.files(&v1::Push::default()).all(|it| it.0.text.is_some())
    }

    /// Without `compared`, the caller may see neither secrets nor the path of the URL.
    pub(super) fn plan(
        &self,
        plan: &mut Plan,
        change: &mut Change,
        old: &v1::Push,
        compared: Option<&v1::ValidatePushResponse>,
    ) -> Result<()> {
        let (new, exists, known_fields) = (&self.settings, old.url.is_some(), change.fields.len());
        self.files(old).try_for_each(|(file, is_stored)| plan.check_secret(file, is_stored))?;
        if compared.is_none() && exists {
            plan.warn(&self.at.error("the secrets and the path of this push are compared only with Alter and Read on the queue"));
        }
        if new.url.is_some()
            && new.url != old.url
            && (compared.is_some() || url_origin(new.url()) != old.url())
        {
            let shown = if self.url_file.is_some() {
                format!("{} (new secret)", url_origin(new.url()))
            } else {
                new.url().to_owned()
            };
            change.field("push.url", old.url.as_deref().map(without_path), Some(shown));
        }
        if new.ca.is_some() && !new.ca().split_whitespace().eq(old.ca().split_whitespace()) {
            change.field(
                "push.ca",
                (!old.ca().is_empty()).then(|| "(certificates)".into()),
                (!new.ca().is_empty()).then(|| "(new certificates)".into()),
            );
        }
        let is_redirected = change.fields.len() > known_fields;
        if is_redirected && new.headers.is_none() {
            return Err(self.at.error("a new URL or CA needs the `headers_file` too"));
        }
        if compared.is_some_and(|it| it.changes_secrets) {
            change.secret("push.secret", exists, true);
        }
        if compared
            .map_or(old.headers.is_some() != self.headers_file.is_some(), |it| it.changes_headers)
        {
            change.secret("push.headers", old.headers.is_some(), self.headers_file.is_some());
        }
        if concurrency(old) != concurrency(new) {
            change.field(
                "push.concurrency",
                exists.then(|| concurrency(old).to_string()),
                Some(concurrency(new).to_string()),
            );
        }
        if let Some(paused) = new.paused.filter(|it| *it != old.paused()) {
            change.field(
                "push.paused",
                exists.then(|| old.paused().to_string()),
                Some(paused.to_string()),
            );
        }
        let settings = v1::Push { ca: new.ca.clone().filter(|_| is_redirected), ..new.clone() };
        change.steps.extend(
            (change.fields.len() > known_fields)
                .then_some((Phase::Queues, Step::SetPush(Some(settings)))),
        );
        Ok(())
    }
}

/// The path often contains a token.
pub(super) fn without_path(url: &str) -> String {
    format!("{}/…", url_origin(url))
}

fn concurrency(push: &v1::Push) -> u32 {
    push.max_concurrency.unwrap_or(DEFAULT_PUSH_CONCURRENCY)
}

pub(super) fn export(queue: &str, push: &v1::Push) -> Table {
    let files = ["url", "secret"].into_iter().chain(push.headers.as_ref().map(|_| "headers"));
    let mut table =
        Table::from_iter(files.map(|it| (format!("{it}_file"), secret_path(queue, it))));
    table.extend(
        (concurrency(push) != DEFAULT_PUSH_CONCURRENCY)
            .then(|| ("concurrency", i64::from(concurrency(push)))),
    );
    table.extend(push.paused().then_some(("paused", true)));
    table.extend((!push.ca().is_empty()).then(|| ("ca", push.ca())));
    table.set_dotted(true);
    table
}
