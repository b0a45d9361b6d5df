use crate::core::selection::Selection;
use ottla_metadata::records::MirrorOptions;
use ottla_proto::v1::ErrorReason;

fn patterns(patterns: &[&str]) -> Vec<String> {
    patterns.iter().map(|pattern| (*pattern).to_owned()).collect()
}

#[test]
fn everything_but_internal_topics_is_selected_by_default() {
    for topics in [Vec::new(), patterns(&[".*"])] {
        let is_explicit = !topics.is_empty();
        let selection = Selection::new(&MirrorOptions { topics, ..Default::default() }).unwrap();
        assert_eq!(selection.has_topic("__of_a_program"), is_explicit);
        for name in ["orders", "_schemas"] {
            assert!(selection.has_topic(name) && selection.has_group(name), "{name}");
        }
        for name in ["__consumer_offsets", "__transaction_state", "__ottla_audit"] {
            assert!(!selection.has_topic(name), "{name}");
        }
    }
}

#[test]
fn patterns_match_whole_names_and_exclusions_win() {
    let options = MirrorOptions {
        topics: patterns(&["orders|users", r"logs\..*"]),
        exclude_topics: patterns(&[".*debug"]),
        exclude_groups: patterns(&["orders"]),
        ..Default::default()
    };
    let selection = Selection::new(&options).unwrap();
    for name in ["orders", "users", "logs.web", "logs.debugger"] {
        assert!(selection.has_topic(name), "{name}");
    }
    for name in ["orders-2", "old-users", "logs", "logs.debug"] {
        assert!(!selection.has_topic(name), "{name}");
    }
    assert!(!selection.has_group("orders") && selection.has_group("logs.debug"));
}

#[test]
fn invalid_and_oversized_patterns_are_rejected() {
    let long = "a".repeat(100_000);
    for pattern in ["*", "orders(", "a)|(b", "(a{1000}){1000}", long.as_str()] {
        let options = MirrorOptions { exclude_groups: patterns(&[pattern]), ..Default::default() };
        let reason = Selection::new(&options).err().map(|error| error.reason);
        assert_eq!(reason, Some(ErrorReason::InvalidRequest), "{pattern:.20}");
    }
}

#[test]
fn the_topics_and_groups_of_a_cluster_check_are_not_copied() {
    let selection = Selection::new(&MirrorOptions::default()).unwrap();
    let name = format!("ottla-check-17-{:032x}", 0xabc);
    assert!(!selection.has_topic(&name) && !selection.has_group(&format!("{name}-3")));
    assert!(selection.has_topic("ottla-check-17-orders"));
}
