//! Suggestions for misspelled options and environment variables.

use ottla_metadata::records::{node_option, node_options};

/// The least similarity at which a name counts as a typo.
const MIN_SIMILARITY: f64 = 0.75;

/// The shortest name that counts as an abbreviation, as `tls_cert` does.
const MIN_ABBREVIATION: usize = 5;

fn nearest<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let score = |option: &str| {
        let similarity = strsim::normalized_damerau_levenshtein(name, option);
        let abbreviates = name.len() >= MIN_ABBREVIATION && option.starts_with(name);
        similarity + f64::from(abbreviates)
    };
    let scored = known.into_iter().map(|option| (score(option), option));
    let best = scored.max_by(|a, b| a.0.total_cmp(&b.0));
    best.filter(|(score, _)| *score >= MIN_SIMILARITY).map(|(_, option)| option)
}

pub(super) fn unknown_option<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    match nearest(name, known) {
        Some(option) => format!("unknown option `{name}`; did you mean `{option}`?"),
        None => format!("unknown option `{name}`; `ottla node reference` shows all"),
    }
}

pub(super) fn top_level() -> impl Iterator<Item = &'static str> {
    node_options().map(|option| option.name).chain(["listeners"])
}

/// A warning for a variable that resembles an option. Others pass: the CLI has variables of its
/// own, and Kubernetes sets `OTTLA_PORT` and more for a Service named `ottla`.
#[must_use]
pub fn misspelled(variable: &str) -> Option<String> {
    let name = variable.strip_prefix("OTTLA_")?;
    let lowercase = name.to_lowercase();
    let is_option = node_option(&lowercase).is_some() && name == name.to_uppercase();
    if is_option {
        return None;
    }
    let options = || node_options().map(|option| option.name);
    let suggestion =
        match lowercase.strip_prefix("listeners_").or(lowercase.strip_prefix("listener_")) {
            Some(path) => {
                let splits = path.match_indices('_').map(|(at, _)| (&path[..at], &path[at + 1..]));
                let mut found =
                    splits.filter_map(|(name, key)| Some((name, nearest(key, options())?)));
                let (name, option) = found.next().unwrap_or(("<name>", "<option>"));
                format!("listeners_{name}_{option}")
            }
            None => nearest(&lowercase, options())?.to_owned(),
        };
    let suggestion = format!("OTTLA_{}", suggestion.to_uppercase());
    Some(format!("unknown variable {variable} is ignored; did you mean {suggestion}?"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_near_misses_are_reported() {
        for (variable, suggestion) in [
            ("OTTLA_ACCES_CONTROL", "OTTLA_ACCESS_CONTROL?"),
            ("OTTLA_TLS_CERT", "OTTLA_TLS_CERTIFICATE?"),
            ("OTTLA_tls", "OTTLA_TLS?"),
            ("OTTLA_LISTENERS_OUT_KAFKA_LISTN", "OTTLA_LISTENERS_OUT_KAFKA_LISTEN?"),
        ] {
            assert!(misspelled(variable).is_some_and(|it| it.contains(suggestion)), "{variable}");
        }
        let known = "TLS PORT SERVICE_HOST NODES_PORT_7401_TCP BOOTSTRAP CONFIG PAUSED_NODES \
            CLIENT_ID USER PASSWORD PASSWORD_FILE PROFILE PROFILES TOKEN_FILE FORMAT_JOIN";
        for name in known.split(' ') {
            assert_eq!(misspelled(&format!("OTTLA_{name}")), None);
        }
    }
}
