//! `ottla-bench`, which `ottla bench` runs: measures a cluster of real processes.
//!
//! To measure many partitions use `ottla bench produce --partitions N` for writes, and `ottla
//! bench controller` to create them and fail over.
//!
//! Not its job: judging the figures. Each report says what was measured, so that the same
//! command elsewhere can be compared.

mod catch_up;
mod chain;
mod cluster;
mod consume;
mod controller;
mod due;
mod end_to_end;
mod failover;
mod figures;
mod floor;
mod groups;
mod jobs;
mod load;
mod page;
mod produce;
mod readers;
mod routing;
mod setting;
mod target;
mod transactions;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use ottla_cli::allocator;
use ottla_cli::flags::without_empty_variables;
use ottla_cli::output::Format;
use std::process::ExitCode;

/// Benchmark an Ottla cluster.
#[derive(Parser)]
// As people call it.
#[command(name = "ottla bench", version, arg_required_else_help = true, max_term_width = 100)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Produce(produce::Args),
    Consume(consume::Args),
    EndToEnd(end_to_end::Args),
    Floor(floor::Args),
    CatchUp(catch_up::Args),
    Controller(controller::Args),
    Failover(failover::Args),
    Groups(groups::Args),
    Jobs(jobs::Args),
    Routing(routing::Args),
    Transactions(transactions::Args),
}

fn main() -> ExitCode {
    allocator::configure();
    let matches = without_empty_variables(Cli::command()).get_matches();
    let Cli { command } = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    ottla_cli::run(Format::of(&matches), async {
        match command {
            Command::Produce(args) => produce::run(args).await,
            Command::Consume(args) => consume::run(args).await,
            Command::EndToEnd(args) => end_to_end::run(args).await,
            Command::Floor(args) => floor::run(args),
            Command::CatchUp(args) => catch_up::run(args).await,
            Command::Controller(args) => controller::run(args).await,
            Command::Failover(args) => failover::run(args).await,
            Command::Groups(args) => groups::run(args).await,
            Command::Jobs(args) => jobs::run(args).await,
            Command::Routing(args) => routing::run(args).await,
            Command::Transactions(args) => transactions::run(args).await,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_well_formed_and_every_command_has_examples() {
        Cli::command().debug_assert();
        for command in Cli::command().get_subcommands() {
            let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            let example = format!("Examples:\n  ottla bench {}", command.get_name());
            assert!(help.contains(&example), "{}: {help}", command.get_name());
            assert!(command.get_arguments().any(|arg| arg.get_id() == "format"));
        }
    }
}
