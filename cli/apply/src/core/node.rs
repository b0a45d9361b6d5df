//! TOML values that know their file and line.

use anyhow::{Result, anyhow};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use toml::de::{DeTable, DeValue};

/// Returns the text of a file, or `None` if it does not exist.
pub(crate) type Reader<'a> = &'a dyn Fn(&Path) -> Result<Option<String>>;

#[derive(Clone, Debug)]
pub(crate) struct Location {
    file: Arc<Path>,
    line: usize,
}

impl Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file.display(), self.line)
    }
}

impl Location {
    pub(crate) fn error(&self, message: impl Display) -> anyhow::Error {
        anyhow!("{self}: {message:#}")
    }
}

#[derive(Clone)]
pub(super) struct Node {
    pub(super) at: Location,
    pub(super) key: String,
    content: Content,
}

#[derive(Clone)]
enum Content {
    Scalar(Value),
    List(Vec<Node>),
    Table(BTreeMap<String, Node>),
}

/// A file that may be missing, because it is not kept with the declarations.
pub(super) struct Secret {
    pub(super) at: Location,
    pub(super) path: PathBuf,
    pub(super) text: Option<String>,
}

/// Returns the clause "; did you mean …?", if a known word is similar.
pub(super) fn suggestion<'a>(
    word: &str,
    known: impl IntoIterator<Item = &'a str>,
) -> Option<String> {
    let scored = known
        .into_iter()
        .map(|it| (strsim::jaro_winkler(&word.to_lowercase(), &it.to_lowercase()), it));
    let (_, best) = scored.filter(|it| it.0 > 0.8).max_by(|a, b| a.0.total_cmp(&b.0))?;
    Some(format!("; did you mean `{best}`?"))
}

fn alternatives(word: &str, known: &[&str]) -> String {
    suggestion(word, known.iter().copied())
        .unwrap_or_else(|| format!("; expected one of {}", known.join(", ")))
}

/// Explains the usual causes. It does not quote the line, which may have a secret.
fn syntax_hint(line: &str) -> &'static str {
    if line.contains(['“', '”', '„', '‘', '’']) {
        "; replace the typographic quotes with \""
    } else if line.contains(|it: char| {
        !it.is_ascii() && it.is_whitespace() || matches!(it, '\u{200b}' | '\u{feff}')
    }) {
        "; the line has a no-break or invisible space"
    } else if line.starts_with("<<<<<<<") {
        "; the file has an unresolved merge conflict"
    } else if line.contains('\\') {
        "; write a path with / or in single quotes"
    } else if line.starts_with('[') && line.contains([':', '*', '@', ' ']) && !line.contains('"') {
        "; put the name in quotes"
    } else if line.starts_with(['{', '-']) || line.contains(':') && !line.contains('=') {
        "; the file must be TOML, not YAML or JSON"
    } else {
        ""
    }
}

impl Node {
    pub(super) fn parse(file: &Path, text: &str) -> Result<Self> {
        let (file, text) = (Arc::from(file), text.replace("\r\n", "\n").replace('\r', "\n"));
        let ends = Vec::from_iter(text.match_indices('\n').map(|it| it.0));
        let locate = |offset| Location {
            file: Arc::clone(&file),
            line: 1 + ends.partition_point(|end| *end < offset),
        };
        let table = DeTable::parse(&text).map_err(|error| {
            let at = locate(error.span().unwrap_or_default().start);
            at.error(format_args!(
                "{}{}",
                error.message(),
                syntax_hint(text.lines().nth(at.line - 1).unwrap_or_default())
            ))
        })?;
        Self::convert("", locate(0), &DeValue::Table(table.into_inner()), &locate)
    }

    fn convert(
        key: &str,
        at: Location,
        value: &DeValue<'_>,
        locate: &dyn Fn(usize) -> Location,
    ) -> Result<Self> {
        let content = match value {
            DeValue::String(it) => Content::Scalar(it.as_ref().into()),
            DeValue::Boolean(it) => Content::Scalar((*it).into()),
            DeValue::Datetime(it) => Content::Scalar(it.to_string().into()),
            DeValue::Integer(it) => Content::Scalar(
                i64::from_str_radix(it.as_str(), it.radix()).map_err(|it| at.error(it))?.into(),
            ),
            DeValue::Float(it) => {
                let number = it.as_str().parse().ok().and_then(serde_json::Number::from_f64);
                Content::Scalar(number.ok_or_else(|| at.error("expected a finite number"))?.into())
            }
            DeValue::Array(items) => Content::List(
                items
                    .iter()
                    .map(|it| Self::convert(key, locate(it.span().start), it.get_ref(), locate))
                    .collect::<Result<_>>()?,
            ),
            DeValue::Table(table) => {
                let children = table.iter().map(|(key, it)| {
                    Self::convert(key.get_ref(), locate(key.span().start), it.get_ref(), locate)
                });
                Content::Table(
                    children.map(|it| it.map(|it| (it.key.clone(), it))).collect::<Result<_>>()?,
                )
            }
        };
        Ok(Self { at, key: key.to_owned(), content })
    }

    /// Makes `retention.ms` the same key with and without quotes.
    pub(super) fn flatten(&mut self) -> Result<()> {
        let Content::Table(table) = &mut self.content else { return Ok(()) };
        let mut pending = Vec::from_iter(std::mem::take(table).into_values());
        while let Some(node) = pending.pop() {
            if let Content::Table(inner) = node.content {
                pending.extend(
                    inner
                        .into_values()
                        .map(|it| Self { key: format!("{}.{}", node.key, it.key), ..it }),
                );
            } else if let Some(twin) = table.insert(node.key.clone(), node) {
                return Err(twin.at.error(format_args!("`{}` is set twice", twin.key)));
            }
        }
        Ok(())
    }

    /// Merges tables, and replaces other values.
    pub(super) fn overlay(&mut self, other: Self) {
        match (&mut self.content, other.content) {
            (Content::Table(base), Content::Table(changes)) => {
                for (key, node) in changes {
                    match base.get_mut(&key) {
                        Some(known) => known.overlay(node),
                        None => drop(base.insert(key, node)),
                    }
                }
            }
            (_, content) => *self = Self { content, ..other },
        }
    }

    pub(super) fn expected(&self, what: impl Display) -> anyhow::Error {
        self.at.error(format_args!("`{}` must be {what}", self.key))
    }

    pub(super) fn children(&self) -> Result<impl Iterator<Item = &Self>> {
        let Content::Table(table) = &self.content else { return Err(self.expected("a table")) };
        Ok(table.values())
    }

    pub(super) fn check_keys(&self, known: &[&str]) -> Result<()> {
        let Some(Self { at, key, content }) =
            self.children()?.find(|it| !known.contains(&&*it.key))
        else {
            return Ok(());
        };
        let may_be_name = matches!(content, Content::Table(_)) && known.contains(&"absent");
        let hint = if may_be_name {
            format!(" (a name with dots needs quotes: \"{}.{key}\")", self.key)
        } else {
            String::new()
        };
        Err(at.error(format_args!("unknown key `{key}`{hint}{}", alternatives(key, known))))
    }

    pub(super) fn check_exclusive(&self, one: &str, other: &str) -> Result<()> {
        self.get(one).and(self.get(other)).map_or(Ok(()), |it| {
            Err(it.at.error(format_args!("set `{one}` or `{other}`, not both")))
        })
    }

    pub(super) fn get(&self, key: &str) -> Option<&Self> {
        if let Content::Table(table) = &self.content { table.get(key) } else { None }
    }

    pub(super) fn get_mut(&mut self, key: &str) -> Option<&mut Self> {
        if let Content::Table(table) = &mut self.content { table.get_mut(key) } else { None }
    }

    pub(super) fn optional<T>(
        &self,
        key: &str,
        parse: impl FnOnce(&Self) -> Result<T>,
    ) -> Result<Option<T>> {
        self.get(key).map(parse).transpose()
    }

    pub(super) fn required(&self, key: &str) -> Result<&Self> {
        self.get(key).ok_or_else(|| self.at.error(format_args!("`{}` lacks `{key}`", self.key)))
    }

    /// A single value counts as a list of one.
    pub(super) fn items(&self) -> &[Self] {
        if let Content::List(items) = &self.content { items } else { std::slice::from_ref(self) }
    }

    pub(super) fn list(&self, key: &str) -> &[Self] {
        self.get(key).map_or(&[], Self::items)
    }

    pub(super) fn text(&self) -> Result<String> {
        match &self.content {
            Content::Scalar(Value::String(text)) => Ok(text.clone()),
            Content::Scalar(other) => Ok(other.to_string()),
            _ => Err(self.expected("a single value")),
        }
    }

    pub(super) fn flag(&self) -> Result<bool> {
        self.text()?.to_lowercase().parse().map_err(|_| self.expected("true or false"))
    }

    pub(super) fn number(&self, min: u32) -> Result<u32> {
        self.text()?
            .trim()
            .parse()
            .ok()
            .filter(|it| *it >= min)
            .ok_or_else(|| self.expected(format_args!("a whole number from {min} to {}", u32::MAX)))
    }

    /// Ignores case, `-` and `_`.
    pub(super) fn word<'a>(&self, known: &[&'a str]) -> Result<&'a str> {
        let text = self.text()?;
        let letters =
            |it| str::bytes(it).filter(|it| !b"-_".contains(it)).map(|it| it.to_ascii_lowercase());
        let found = known.iter().find(|it| letters(it).eq(letters(&text)));
        found.copied().ok_or_else(|| {
            self.at.error(format_args!(
                "`{text}` is not valid for `{}`{}",
                self.key,
                alternatives(&text, known)
            ))
        })
    }

    /// Takes JSON text, or a table.
    pub(super) fn json_text(&self) -> Result<String> {
        if matches!(self.content, Content::Table(_)) {
            Ok(self.to_json().to_string())
        } else {
            self.text()
        }
    }

    pub(super) fn json(&self) -> Result<Value> {
        self.json_text()?.parse().map_err(|error| self.expected(format_args!("JSON: {error}")))
    }

    fn to_json(&self) -> Value {
        match &self.content {
            Content::Scalar(value) => value.clone(),
            Content::List(items) => items.iter().map(Self::to_json).collect(),
            Content::Table(table) => table.iter().map(|(key, it)| (key, it.to_json())).collect(),
        }
    }

    pub(super) fn secret(&self, read: Reader<'_>) -> Result<Secret> {
        let path = self.at.file.with_file_name("").join(self.text()?.replace('\\', "/"));
        match read(&path).map_err(|it| self.at.error(it))? {
            Some(text) if text.trim().is_empty() => {
                Err(self.at.error(format_args!("{} is empty", path.display())))
            }
            text => Ok(Secret { at: self.at.clone(), path, text }),
        }
    }

    pub(super) fn file(&self, read: Reader<'_>) -> Result<String> {
        let Secret { at, path, text } = self.secret(read)?;
        text.ok_or_else(|| at.error(format_args!("{} does not exist", path.display())))
    }
}
