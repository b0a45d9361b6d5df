//! Maps certificates to users and nodes.

use ottla_tls::Subject;
use regex::Regex;

pub struct CertificateRules {
    /// Names of nodes whose subject differs from this node's.
    pub node_names: Vec<String>,
    /// Identify nodes whose certificates have no common name.
    pub voter_hosts: Vec<String>,
    /// Extracts the user name.
    pub user_pattern: Option<Regex>,
}

/// The alternative names that can name a user, by precedence. SPIFFE identities are URIs.
const USER_NAME_TYPES: [&str; 3] = ["URI", "DNS", "email"];

impl CertificateRules {
    /// Whether a server certificate from the nodes' CA is a node's. `is_for` matches its hosts.
    pub(super) fn is_node(
        &self,
        peer: &Subject,
        own: &Subject,
        is_for: impl Fn(&str) -> bool,
    ) -> bool {
        let alternatives = peer.alternative_names.iter();
        let has_host = alternatives.clone().any(|(kind, _)| ["DNS", "IP"].contains(kind));
        let mut names =
            alternatives.map(|(_, name)| name).chain(&peer.common_name).chain([&peer.text]);
        let resembles_own = match (&own.common_name, &peer.common_name) {
            (Some(_), _) => peer.text == own.text,
            (None, None) => self.voter_hosts.iter().any(|host| is_for(host)),
            (None, Some(_)) => false,
        };
        has_host && (resembles_own || names.any(|name| self.node_names.contains(name)))
    }

    /// The user that a certificate identifies, if any.
    pub(super) fn user(&self, subject: &Subject) -> Option<String> {
        let Some(pattern) = &self.user_pattern else { return default_name(subject) };
        let capture = |text: &str| Some(pattern.captures(text)?.get(1)?.as_str().to_owned());
        // Only on request, so that a pattern for subjects cannot match inside a URI.
        let is_selected = |kind: &str| pattern.as_str().starts_with(&format!("^{kind}:"));
        let mut selected = subject.alternative_names.iter().filter(|(kind, _)| is_selected(kind));
        selected
            .find_map(|(kind, name)| capture(&format!("{kind}:{name}")))
            .or_else(|| capture(&subject.text))
    }
}

pub(super) fn default_name(subject: &Subject) -> Option<String> {
    let of_type = |wanted| subject.alternative_names.iter().find(|(kind, _)| *kind == wanted);
    let alternative = USER_NAME_TYPES.into_iter().find_map(of_type).map(|(_, name)| name);
    subject.common_name.as_ref().or(alternative).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subject(text: &str, names: &[(&'static str, &str)]) -> Subject {
        let common_name = text.split(',').find_map(|part| part.strip_prefix("CN="));
        Subject {
            common_name: common_name.map(str::to_owned),
            text: text.to_owned(),
            alternative_names: names.iter().map(|(kind, it)| (*kind, (*it).to_owned())).collect(),
            expires_at: 0,
        }
    }

    fn rules(pattern: Option<&str>) -> CertificateRules {
        CertificateRules {
            node_names: vec!["listed".to_owned()],
            voter_hosts: vec!["voter".to_owned()],
            user_pattern: pattern.map(|pattern| Regex::new(pattern).expect("a pattern")),
        }
    }

    #[test]
    fn a_node_needs_a_host_and_the_whole_subject_or_a_listed_name() {
        for (own, peer, host, expected) in [
            ("CN=n,O=x", "CN=n,O=x", Some("any"), true),
            ("CN=n,O=x", "CN=n,O=x", None, false),
            ("CN=n,O=x", "CN=n,OU=interns,O=x", Some("voter"), false),
            ("CN=n,O=x", "CN=listed", Some("any"), true),
            ("CN=n,O=x", "CN=listed", None, false),
            ("CN=n,O=x", "", Some("voter"), false),
            ("", "", Some("voter"), true),
            ("", "", Some("listed"), true),
            ("", "", Some("shop"), false),
            ("", "CN=shop", Some("voter"), false),
        ] {
            let names = Vec::from_iter(host.map(|host| ("DNS", host)));
            let is_for = |voter: &str| host == Some(voter);
            let found = rules(None).is_node(&subject(peer, &names), &subject(own, &[]), is_for);
            assert_eq!(found, expected, "{own:?} sees {peer:?} at {host:?}");
        }
    }

    #[test]
    fn a_user_is_named_by_its_subject_or_an_alternative_name() {
        let svid = [("DNS", "billing.shop"), ("URI", "spiffe://x/CN=admin")];
        for (pattern, text, expected) in [
            (None, "CN=alice,O=x", Some("alice")),
            (None, "O=SPIRE", Some("spiffe://x/CN=admin")),
            (Some("^DNS:([^.]+)"), "CN=alice", Some("billing")),
            (Some("CN=([^,]+)"), "O=SPIRE", None),
        ] {
            assert_eq!(rules(pattern).user(&subject(text, &svid)).as_deref(), expected);
        }
    }
}
