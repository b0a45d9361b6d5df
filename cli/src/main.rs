//! `ottla`, the one binary: runs nodes, and administers and uses a cluster.
//!
//! Not its job: anything that the libraries can do. Each command parses its flags, calls the
//! libraries and shows the outcome: results on standard output, diagnostics on standard error,
//! and a non-zero exit code on failure.

mod acl;
mod apply;
mod backup;
mod bench;
mod bucket;
mod certs;
mod cluster;
mod completion;
mod connection;
mod consent;
mod consume;
mod dev;
mod escapes;
mod filter;
mod group;
mod hints;
mod leading;
mod log;
mod mirror;
mod moves;
mod node;
mod produce;
mod profile;
mod queue;
mod registry;
mod schema;
mod topic;
mod transaction;
mod unconfirmed;
mod user;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use ottla_cli::flags::without_empty_variables;
use ottla_cli::output::Format;
use ottla_cli::{allocator, failure};
use std::process::ExitCode;

/// A Kafka-compatible, replicated commit log.
#[derive(Parser)]
#[command(name = "ottla", version, arg_required_else_help = true, max_term_width = 100)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Dev(dev::Args),
    Node(Box<node::Args>),
    Apply(apply::Args),
    Export(apply::Export),
    #[command(subcommand)]
    Topic(topic::Command),
    Produce(produce::Args),
    Consume(consume::Args),
    Get(consume::get::Args),
    #[command(subcommand)]
    Group(group::Command),
    #[command(subcommand)]
    Queue(queue::Command),
    #[command(subcommand)]
    Schema(schema::Command),
    #[command(subcommand)]
    Transaction(transaction::Command),
    #[command(subcommand)]
    Cluster(cluster::Command),
    #[command(subcommand)]
    User(user::Command),
    #[command(subcommand)]
    Acl(acl::Command),
    #[command(subcommand)]
    Backup(backup::Command),
    #[command(subcommand)]
    Mirror(mirror::Command),
    #[command(subcommand)]
    Bucket(bucket::Command),
    #[command(subcommand)]
    Log(log::Command),
    Bench(bench::Args),
    #[command(subcommand)]
    Profile(profile::Command),
    #[command(subcommand)]
    Certs(certs::Command),
    Completion(completion::Args),
}

fn main() -> ExitCode {
    allocator::configure();
    let (command, format) = match parse() {
        Ok(parsed) => parsed,
        Err(error) => return failure::report(&error, Format::Text),
    };
    ottla_cli::run(format, async {
        match command {
            Command::Dev(args) => dev::run(args).await,
            Command::Node(args) => node::run(*args).await,
            Command::Apply(args) => Box::pin(apply::run(args)).await,
            Command::Export(args) => Box::pin(apply::export(args)).await,
            Command::Topic(args) => topic::run(args).await,
            Command::Produce(args) => produce::run(args).await,
            Command::Consume(args) => consume::run(args).await,
            Command::Get(args) => consume::get::run(args).await,
            Command::Group(args) => group::run(args).await,
            Command::Queue(args) => queue::run(args).await,
            Command::Schema(args) => schema::run(args).await,
            Command::Transaction(args) => transaction::run(args).await,
            Command::Cluster(args) => cluster::run(args).await,
            Command::User(args) => user::run(args).await,
            Command::Acl(args) => acl::run(args).await,
            Command::Backup(args) => backup::run(args).await,
            Command::Mirror(args) => Box::pin(mirror::run(args)).await,
            Command::Bucket(args) => Box::pin(bucket::run(args)).await,
            Command::Log(args) => Ok(log::run(args)),
            Command::Bench(args) => bench::run(args),
            Command::Profile(args) => profile::run(args),
            Command::Certs(args) => certs::run(&args),
            Command::Completion(args) => completion::run(&args, Cli::command()),
        }
    })
}

/// Parses the command line, with the defaults of the current profile if there is one. A wrong
/// command line ends the process, as does `--help`.
fn parse() -> anyhow::Result<(Command, Format)> {
    let command = without_empty_variables(Cli::command());
    let args = leading::behind(&std::env::args_os().collect::<Vec<_>>(), &command);
    let matches = profile::defaults(command, &args)?.try_get_matches_from(args);
    let matches = matches.unwrap_or_else(|error| end(&hints::better(error)));
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| end(&error));
    Ok((cli.command, Format::of(&matches)))
}

/// Says what is wrong with the command line, or shows the help that was asked for.
fn end(error: &clap::Error) -> ! {
    if !error.use_stderr() {
        error.exit();
    }
    // Its own lines break anywhere, and a tip that was taken away leaves an empty one.
    let said = error.render().to_string().replace("\n\n\n", "\n\n");
    failure::diagnose(said.trim_end());
    std::process::exit(error.exit_code())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_well_formed() {
        Cli::command().debug_assert();
    }

    /// Collects every runnable command with its full name.
    fn commands(command: &clap::Command, path: &str, into: &mut Vec<(String, clap::Command)>) {
        let path = format!("{path} {}", command.get_name());
        let parts: Vec<_> = command.get_subcommands().collect();
        if parts.is_empty() || path == " ottla node" {
            into.push((path.clone(), command.clone()));
        }
        for part in parts {
            commands(part, &path, into);
        }
    }

    #[test]
    fn every_command_has_examples_and_writes_json() {
        // `bench` passes its flags to another program, and a completion is a script.
        let without_format = [" ottla bench", " ottla completion"];
        let mut all = Vec::new();
        commands(&Cli::command(), "", &mut all);
        assert!(all.len() > 25, "{} commands", all.len());
        for (path, command) in all {
            let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            assert!(help.contains("Examples:\n  "), "{path} has no examples");
            let words = path.trim();
            assert!(help.contains(words), "the examples of {path} do not show it");
            assert!(command.get_about().is_some(), "{path} does not say what it does");
            let has_format = command.get_arguments().any(|arg| arg.get_id() == "format");
            assert_eq!(has_format, !without_format.contains(&path.as_str()), "{path} --format");
        }
    }

    /// An example that is longer would be broken where nobody can paste it.
    #[test]
    fn help_fits_a_small_terminal() {
        let mut all = Vec::new();
        commands(&Cli::command(), "", &mut all);
        let mut long = Vec::new();
        // clap does not break the line of the usage.
        let is_long = |line: &&str| line.chars().count() > 80 && !line.starts_with("Usage: ");
        for (path, command) in all {
            let help = command.clone().term_width(80).render_long_help().to_string();
            let lines = help.lines().filter(|line| is_long(line));
            long.extend(lines.map(|line| format!("{path}: {line}")));
            let shown = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            let lines = shown.lines().filter(|line| is_long(line));
            long.extend(lines.map(|line| format!("{path}: {line}")));
        }
        assert!(long.is_empty(), "{}", long.join("\n"));
    }

    #[test]
    fn connection_options_are_listed_last_under_their_own_heading() {
        let connection = [
            "bootstrap",
            "profile",
            "client_id",
            "timeout",
            "tls_ca",
            "tls_certificate",
            "tls_key",
            "user",
            "password_file",
            "token_file",
            "plaintext_login",
        ];
        let mut all = Vec::new();
        commands(&Cli::command(), "", &mut all);
        // Only commands that connect have this flag; `profile set` just stores its options.
        all.retain(|(_, command)| command.get_arguments().any(|arg| arg.get_id() == "token_file"));
        assert!(all.len() > 25, "{} commands", all.len());
        for (path, mut command) in all {
            for arg in command.get_arguments() {
                let id = arg.get_id().as_str();
                let expected = connection.contains(&id).then_some("Connection options");
                assert_eq!(arg.get_help_heading(), expected, "{path}: {id}");
            }
            let help = command.render_long_help().to_string();
            let own = help.find("\nOptions:").expect("the command's own options");
            let shared = help.find("\nConnection options:").expect("the connection options");
            assert!(own < shared, "{path}");
        }
    }

    /// Every setting of a profile must be the default of some flag.
    #[test]
    fn settings_of_profiles_are_flags() {
        assert_eq!(profile::unused_settings(&Cli::command()), Vec::<&str>::new());
    }

    #[test]
    fn every_shell_gets_a_script() {
        use clap_complete::Shell;
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "ottla", &mut script);
            let script = String::from_utf8(script).expect("text");
            assert!(script.contains("replication-factor"), "{shell}");
        }
    }
}
