//! Record filters as flags, text and JSON.

use ottla_cli::flags::key_value;
use ottla_client::v1::RecordFilter;
use ottla_filter::Filter;
use serde_json::{Map, Value, json};

#[derive(clap::Args)]
pub(crate) struct FilterArgs {
    /// Match this routing key: the `ottla-routing-key` header or, without it, the record's key.
    #[arg(long, value_name = "KEY")]
    routing_key: Option<String>,

    /// Match routing keys by words separated by dots. `*` matches one word, and `#` any number.
    #[arg(long, value_name = "PATTERN")]
    routing_pattern: Option<String>,

    /// Match a header. May be repeated. Values for the same name are alternatives.
    #[arg(long = "header", value_name = "NAME=VALUE", value_parser = key_value, conflicts_with = "header_policy")]
    headers: Vec<(String, String)>,

    /// Match the headers against an SNS filter policy.
    #[arg(long, value_name = "JSON", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    header_policy: Option<String>,

    /// Match the value, which must be a JSON object, against an SNS filter policy.
    #[arg(long, value_name = "JSON", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    value_policy: Option<String>,
}

impl FilterArgs {
    /// The validated filter, or `None` if no flag is set.
    pub(crate) fn filter(&self) -> anyhow::Result<Option<RecordFilter>> {
        let mut headers = Map::new();
        for (name, value) in &self.headers {
            let values = headers.entry(name).or_insert_with(|| json!([])).as_array_mut();
            values.into_iter().for_each(|values| values.push(json!(value)));
        }
        let headers = (!headers.is_empty()).then(|| Value::Object(headers).to_string());
        let filter = RecordFilter {
            key: self.routing_key.clone(),
            pattern: self.routing_pattern.clone(),
            headers: headers.or(self.header_policy.clone()).unwrap_or_default(),
            value: self.value_policy.clone().unwrap_or_default(),
        };
        Filter::parse(&filter)?;
        Ok((filter != RecordFilter::default()).then_some(filter))
    }
}

fn parts(filter: &RecordFilter) -> impl Iterator<Item = (&'static str, &str)> {
    let parts = [
        ("routing-key", filter.key.as_deref()),
        ("routing-pattern", filter.pattern.as_deref()),
        ("header-policy", Some(&*filter.headers).filter(|policy| !policy.is_empty())),
        ("value-policy", Some(&*filter.value).filter(|policy| !policy.is_empty())),
    ];
    parts.into_iter().filter_map(|(flag, text)| Some((flag, text?)))
}

/// The flags that produce this filter, quoted for a shell.
pub(crate) fn flags(filter: &RecordFilter) -> String {
    let flag = |(flag, text): (_, &str)| format!("--{flag} '{}'", text.replace('\'', r"'\''"));
    let flags: Vec<_> = parts(filter).map(flag).collect();
    if flags.is_empty() { "all records".to_owned() } else { flags.join(" ") }
}

pub(crate) fn to_json(filter: &RecordFilter) -> Value {
    parts(filter).map(|(flag, text)| (flag.replace('-', "_"), text)).collect()
}
