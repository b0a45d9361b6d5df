//! Flags that all commands have may stand before and within a command's name: `ottla --format json
//! topic list`, `ottla topic --format json list`.

use crate::connection::Connection;
use clap::{Arg, Args as _, Command};
use std::ffi::OsString;

/// Moves such flags behind the command.
pub(crate) fn behind(args: &[OsString], mut command: &Command) -> Vec<OsString> {
    let known = Connection::augment_args(Command::new("ottla"));
    let (mut name, mut flags) = (args.iter().take(1).collect::<Vec<_>>(), Vec::new());
    let mut at = 1;
    while command.has_subcommands()
        && let Some(word) = args.get(at).and_then(|arg| arg.to_str())
    {
        if let Some(part) = command.find_subcommand(word) {
            command = part;
            name.push(&args[at]);
            at += 1;
            continue;
        }
        let (flag, has_value) = match word.split_once('=') {
            Some((flag, _)) => (flag, true),
            None => (word, false),
        };
        let Some(arg) = known.get_arguments().find(|arg| is_called(arg, flag)) else { break };
        let length = if arg.get_action().takes_values() && !has_value { 2 } else { 1 };
        let end = args.len().min(at + length);
        flags.extend(&args[at..end]);
        at = end;
    }
    let rest = &args[at.min(args.len())..];
    // What follows `--` is no flag.
    let (before, after) =
        rest.split_at(rest.iter().position(|arg| arg == "--").unwrap_or(rest.len()));
    name.into_iter().chain(before).chain(flags).chain(after).cloned().collect()
}

fn is_called(arg: &Arg, name: &str) -> bool {
    let long = name.strip_prefix("--").is_some_and(|name| {
        arg.get_long() == Some(name)
            || arg.get_all_aliases().is_some_and(|aliases| aliases.contains(&name))
    });
    long || arg.get_short().is_some_and(|short| name.strip_prefix('-') == Some(&*short.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory as _;

    #[test]
    fn flags_of_all_commands_stand_before_or_after() {
        let moved = |line: &str| {
            let words: Vec<_> = line.split(' ').map(OsString::from).collect();
            let words = behind(&words, &crate::Cli::command());
            words.iter().filter_map(|word| word.to_str()).collect::<Vec<_>>().join(" ")
        };
        for (line, expected) in [
            ("ottla topic list", "ottla topic list"),
            ("ottla --format json -v topic list", "ottla topic list --format json -v"),
            (
                "ottla --bootstrap-server=h:1 produce t -- -x",
                "ottla produce t --bootstrap-server=h:1 -- -x",
            ),
            ("ottla topic --format json list --sizes", "ottla topic list --sizes --format json"),
            ("ottla --version", "ottla --version"),
            ("ottla --format json", "ottla --format json"),
            ("ottla --frmat json topic list", "ottla --frmat json topic list"),
        ] {
            assert_eq!(moved(line), expected);
        }
    }
}
