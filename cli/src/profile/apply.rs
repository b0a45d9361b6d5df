//! Profiles are defaults of flags: their settings are put into the command line's definition
//! before it is parsed. So `--help` shows them, they are checked like flags, and no command
//! needs to know of profiles.
//!
//! Order, the first one wins:
//!
//! 1. a flag;
//! 2. a profile named by `--profile`;
//! 3. the environment (`OTTLA_BOOTSTRAP`);
//! 4. a profile named by `OTTLA_PROFILE` or `ottla profile use`;
//! 5. the built-in default.
//!
//! Usually the environment comes before any file. But with `--profile test` on the command
//! line, a forgotten variable must not make `topic delete` act on another cluster.

use clap::Command;
use clap::builder::{ArgPredicate, Resettable};
use ottla_profiles::{Profile, ProfileFile, place};
use std::ffi::{OsStr, OsString};

/// Commands that profiles do not apply to.
const WITHOUT: [&str; 8] =
    ["profile", "completion", "dev", "node", "log", "bench", "certs", "help"];

/// Where the profile's name comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Named {
    /// `--profile`, which takes precedence over the environment.
    ByFlag,
    /// `OTTLA_PROFILE`, or the default in the file.
    Otherwise,
}

/// Adds the settings of the current profile, if there is one, as defaults of the flags.
///
/// # Errors
/// The profile does not exist, or its file cannot be read.
pub(crate) fn defaults(command: Command, args: &[OsString]) -> anyhow::Result<Command> {
    let subcommand = args.iter().skip(1).find(|arg| !is_flag(arg));
    if subcommand.is_none_or(|name| WITHOUT.iter().any(|without| *name == *without)) {
        return Ok(command);
    }
    let by_flag = flag(args);
    let by_env = std::env::var("OTTLA_PROFILE").ok().filter(|name| !name.is_empty());
    let named = by_flag.clone().or(by_env);
    if named.is_none() && place(|name| std::env::var_os(name)).is_none() {
        return Ok(command);
    }
    let file = ProfileFile::open()?;
    let Some(name) = named.or_else(|| file.default().map(str::to_owned)) else {
        return Ok(command);
    };
    let who = if by_flag.is_some() { Named::ByFlag } else { Named::Otherwise };
    let mut profile = file.get(&name)?;
    // So that commands can name it.
    profile.insert("profile".to_owned(), name);
    Ok(with_defaults(command, &profile, who))
}

fn is_flag(arg: &OsStr) -> bool {
    arg.to_string_lossy().starts_with('-')
}

/// The value of `--profile`. clap has not parsed the command line yet.
fn flag(args: &[OsString]) -> Option<String> {
    let mut args = args.iter().map(|arg| arg.to_string_lossy()).take_while(|arg| arg != "--");
    while let Some(arg) = args.next() {
        if arg == "--profile" {
            return args.next().map(Into::into);
        }
        if let Some(name) = arg.strip_prefix("--profile=") {
            return Some(name.to_owned());
        }
    }
    None
}

fn with_defaults(mut command: Command, profile: &Profile, named: Named) -> Command {
    for (setting, text) in profile {
        if command.get_arguments().any(|arg| arg.get_id() == setting.as_str()) {
            command = command.mut_arg(setting, |arg| {
                let mut arg = arg.default_value(text.clone());
                if setting == "password_file" {
                    // That of the profile's user, and of nobody else.
                    arg = arg.default_value_if("user", ArgPredicate::IsPresent, None::<&str>);
                }
                // A profile named on the command line also overrides the environment.
                if named == Named::ByFlag { arg.env(Resettable::Reset) } else { arg }
            });
        }
    }
    let names: Vec<String> =
        command.get_subcommands().map(|sub| sub.get_name().to_owned()).collect();
    for name in names.iter().filter(|name| !WITHOUT.contains(&name.as_str())) {
        command = command.mut_subcommand(name, |sub| with_defaults(sub, profile, named));
    }
    command
}

/// Settings that are not a flag of any command.
#[cfg(test)]
pub(crate) fn unused_settings(command: &Command) -> Vec<&'static str> {
    fn has(command: &Command, setting: &str) -> bool {
        command.get_arguments().any(|arg| arg.get_id() == setting)
            || command.get_subcommands().any(|sub| has(sub, setting))
    }
    ottla_profiles::SETTINGS.into_iter().filter(|setting| !has(command, setting)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Arg, ArgMatches};

    #[test]
    fn the_flag_is_found_before_the_command_line_is_parsed() {
        let of = |args: &[&str]| flag(&args.iter().map(OsString::from).collect::<Vec<_>>());
        assert_eq!(of(&["ottla", "topic", "list", "--profile", "p"]), Some("p".to_owned()));
        assert_eq!(of(&["ottla", "--profile=p", "topic"]), Some("p".to_owned()));
        assert_eq!(of(&["ottla", "produce", "--", "--profile", "p"]), None);
        assert_eq!(of(&["ottla", "topic", "--profile"]), None);
    }

    /// Another user has another password.
    #[test]
    fn a_password_goes_with_its_user() {
        let profile = [("user", "admin"), ("password_file", "admin.txt")];
        let profile = profile.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let parse = |args: &[&str]| {
            let own = [Arg::new("user").long("user"), Arg::new("password_file").long("file")];
            let command = Command::new("ottla").subcommand(Command::new("sub").args(own));
            let command = with_defaults(command, &profile, Named::Otherwise);
            let matches = command.get_matches_from([&["ottla", "sub"], args].concat());
            let (_, matches) = matches.subcommand().expect("one");
            let value = |name| matches.get_one::<String>(name).cloned().unwrap_or_default();
            [value("user"), value("password_file")]
        };
        assert_eq!(parse(&[]), ["admin", "admin.txt"]);
        assert_eq!(parse(&["--user", "bob"]), ["bob", ""]);
        assert_eq!(parse(&["--user", "bob", "--file", "b.txt"]), ["bob", "b.txt"]);
    }

    /// Order: flag, profile by flag, environment, any other profile.
    #[test]
    fn whoever_is_nearer_to_the_command_line_comes_first() {
        let profile = Profile::from([("bootstrap".to_owned(), "profile:1".to_owned())]);
        // `PATH` is always set where tests run, and never to one of the values used here.
        let command = || {
            let bootstrap =
                Arg::new("bootstrap").long("bootstrap").env("PATH").default_value("d:1");
            Command::new("ottla").subcommand(Command::new("sub").arg(bootstrap))
        };
        let value = |matches: &ArgMatches| {
            let (_, matches) = matches.subcommand().expect("one");
            matches.get_one::<String>("bootstrap").expect("a default").clone()
        };
        let parse = |named, args: &[&str]| {
            let args = [&["ottla", "sub"], args].concat();
            value(&with_defaults(command(), &profile, named).get_matches_from(args))
        };
        assert_eq!(parse(Named::ByFlag, &[]), "profile:1");
        assert_eq!(parse(Named::Otherwise, &[]), std::env::var("PATH").expect("set"));
        assert_eq!(parse(Named::ByFlag, &["--bootstrap", "flag:1"]), "flag:1");
        let without_env = command().mut_subcommand("sub", |sub| {
            sub.mut_arg("bootstrap", |arg| arg.env(Resettable::Reset))
        });
        let matches = with_defaults(without_env, &profile, Named::Otherwise);
        assert_eq!(value(&matches.get_matches_from(["ottla", "sub"])), "profile:1");
    }
}
