mod compatibility;
mod registration;
mod validation;

use super::JsonSchema;
use crate::stack::isolated;

/// Tests write JSON with single quotes, and `@2020-12` for the `$schema` of that draft.
fn json(text: &str) -> String {
    text.replace("@4", "'$schema':'http://json-schema.org/draft-04/schema#'")
        .replace("@2019-09", "'$schema':'https://json-schema.org/draft/2019-09/schema'")
        .replace("@2020-12", "'$schema':'https://json-schema.org/draft/2020-12/schema'")
        .replace('\'', "\"")
}

fn parse(text: &str) -> JsonSchema {
    isolated(|| JsonSchema::parse(&json(text), &[])).expect("the schema parses")
}

/// A schema of `length` definitions, in each of which `NEXT` refers to the following one.
fn chain(length: usize, link: &str, last: &str) -> String {
    let next = |index| format!("{{'$ref':'#/$defs/{index}'}}");
    let links: String =
        (0..length).map(|at| format!("'{at}':{},", link.replace("NEXT", &next(at + 1)))).collect();
    format!("{{@2020-12,'$ref':'#/$defs/0','$defs':{{{links}'{length}':{last}}}}}")
}
