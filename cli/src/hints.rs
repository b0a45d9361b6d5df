//! What a wrong command line is told beyond what clap says.

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue};

/// Words of destructive commands and flags. clap must not suggest them for a typo.
const DELETING: [&str; 6] = ["delete", "remove", "replace", "force", "unclean", "accept-loss"];

/// What the flags of Kafka's tools and of kcat are here.
const ELSEWHERE: [(&[&str], &str); 9] = [
    (
        &["--group", "-g"],
        "the group is named without a flag, such as `ottla group describe billing`",
    ),
    (&["-n", "-c"], "--max N exits after N records"),
    (&["-e", "--exit"], "--until end reads the existing records and exits"),
    (&["-C", "-P", "-L"], "those are commands: `ottla consume`, `produce` and `topic list`"),
    (&["--if-not-exists"], "a topic that exists is an error: TOPIC_ALREADY_EXISTS"),
    (&["--topic", "-t"], "topics are named without a flag, such as `ottla consume orders`"),
    (&["--from-beginning"], "that is the default, unless --from specifies otherwise"),
    (
        &["--describe", "--list", "--create", "--delete"],
        "that is a command, such as `ottla topic list`",
    ),
    (
        &["--consumer-property", "--producer-property", "--command-config", "--property"],
        "`--help` lists the options; `ottla profile` saves them",
    ),
];

/// What commands of other tools are here.
const COMMANDS: [(&[&str], &str); 2] = [
    (&["tail"], "`ottla consume TOPIC --from -10` shows the last records and follows new ones"),
    (&["get-offsets", "offsets"], "`ottla topic describe TOPIC` shows first and last offsets"),
];

/// Suggests nothing that destroys, and what belongs in the place of a flag of other tools.
pub(crate) fn better(error: clap::Error) -> clap::Error {
    let mut error = harmless(error);
    let typed = |kind| match error.get(kind) {
        Some(ContextValue::String(word)) => Some(word.clone()),
        _ => None,
    };
    let known = |list: &[(&[&str], &'static str)], word: Option<String>| {
        let word = word?;
        list.iter().find(|(words, _)| words.contains(&&*word)).map(|(_, hint)| *hint)
    };
    let flag = known(&ELSEWHERE, typed(ContextKind::InvalidArg));
    let command = known(&COMMANDS, typed(ContextKind::InvalidSubcommand));
    if let Some(hint) = flag.or(command) {
        let hint = ContextValue::StyledStrs(vec![StyledStr::from(hint)]);
        error.remove(ContextKind::SuggestedArg);
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, hint);
    }
    error
}

/// Removes suggestions of destructive commands and flags from an error.
fn harmless(mut error: clap::Error) -> clap::Error {
    let suggested = [ContextKind::SuggestedSubcommand, ContextKind::SuggestedArg];
    for kind in suggested {
        let harms = |text: &String| DELETING.iter().any(|word| text.contains(word));
        let is_harmful = match error.get(kind) {
            Some(ContextValue::String(text)) => harms(text),
            Some(ContextValue::Strings(texts)) => texts.iter().any(harms),
            _ => false,
        };
        if is_harmful {
            error.remove(kind);
        }
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Cli;
    use clap::CommandFactory as _;

    fn told(line: &str) -> String {
        better(Cli::command().try_get_matches_from(line.split(' ')).expect_err(line)).to_string()
    }

    /// Kafka users know the word `reset`, so they type `group reset`.
    #[test]
    fn nobody_is_led_to_what_deletes() {
        assert!(!told("ottla group delet billing").contains("similar"));
        assert!(!told("ottla cluster remov 3").contains("similar"));
        assert!(told("ottla group lst").contains("'list'"));
        let reset = "ottla group reset billing orders --to start --dry-run";
        assert!(Cli::command().try_get_matches_from(reset.split(' ')).is_ok());
    }

    #[test]
    fn flags_of_other_tools_are_led_to_ours() {
        assert!(told("ottla consume --topic orders").contains("without a flag"));
        assert!(told("ottla consume orders --from-beginning").contains("unless --from"));
        assert!(told("ottla topic --list").contains("`ottla topic list`"));
        assert!(told("ottla group describe --group billing").contains("without a flag"));
        assert!(told("ottla tail orders").contains("--from -10"));
        for line in [
            "ottla consume orders -o -10 --bootstrap-server h:1",
            "ottla consume orders --offset end --max-messages 3",
            "ottla topic alter orders --set retention.ms=1d --unset segment.ms",
            "ottla topic info orders -b h:1",
        ] {
            assert!(Cli::command().try_get_matches_from(line.split(' ')).is_ok(), "{line}");
        }
    }
}
