//! Assembles the command line by adding `up` to the CLI's subcommands. Only this binary can run `up`.

use anyhow::Result;
use clap::{ArgMatches, Args as _, CommandFactory as _, FromArgMatches as _};
use cli::{program::Bundle, render::Out};
use futures::future::LocalBoxFuture;

use crate::{demo, site_program, up};

pub(crate) const BUNDLE: Bundle = Bundle { command_line, programs, run_subcommand: run_up };

pub(crate) fn command_line() -> clap::Command {
    let cli = cli::args::Args::command();
    // The reference lists `up` right after `scan`, because clap sorts commands with equal positions by name.
    let position = cli.find_subcommand("scan").map_or(0, clap::Command::get_display_order);
    // The description comes last, because the doc comment of a flattened struct would replace it.
    let up = up::Args::augment_args(clap::Command::new("up"));
    let up = up.about("Run a local cluster in the foreground").long_about(None).display_order(position);
    cli::help::with_groups(cli.subcommand(up))
}

fn programs() -> Vec<clap::Command> {
    vec![
        kv_server::config::Args::command(),
        orchestrator::config::Args::command(),
        router::config::Args::command(),
        scan_worker::config::Args::command(),
        shadow::config::Args::command(),
        site_program::command(),
        web::config::Args::command(),
    ]
}

fn run_up<'a>(matches: &'a ArgMatches, out: &'a mut Out) -> LocalBoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let args = up::Args::from_arg_matches(matches)?;
        // Box the futures, because they are large and only one of them runs.
        if args.demo { Box::pin(demo::run(args, out)).await } else { Box::pin(up::run(args, out)).await }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_lines_are_consistent() {
        BUNDLE.all_command_lines().into_iter().for_each(clap::Command::debug_assert);
    }

    #[test]
    fn help_lists_every_command_and_server_in_one_group() {
        let (cli, help) = (command_line(), command_line().render_long_help().to_string());
        let servers = crate::PROGRAMS.map(|(name, _)| name);
        for name in cli.get_subcommands().map(clap::Command::get_name).chain(servers).chain(["web login"]) {
            let count = help.matches(&format!("\n  {name}  ")).count();
            assert_eq!(count, 1, "add {name} to one of the groups in cli/src/help.rs:\n{help}");
        }
        assert!(help.contains("\nInvestigate:\n  report ") && help.contains("--cluster"), "{help}");
    }

    #[test]
    fn short_help_has_only_the_everyday_commands() {
        let help = command_line().term_width(100).render_help().to_string();
        for (name, is_listed) in [("up", true), ("web login", true), ("findings", true), ("cluster", false)] {
            assert_eq!(help.contains(&format!("\n  {name}  ")), is_listed, "{name}:\n{help}");
        }
        assert!(help.lines().count() <= 52 && help.contains("`dragnet --help` lists all"), "{help}");
    }

    #[test]
    fn no_command_is_described_by_a_flattened_struct() {
        let mut commands = BUNDLE.all_command_lines();
        while let Some(command) = commands.pop() {
            for about in command.get_about().into_iter().chain(command.get_long_about()) {
                assert!(!about.to_string().contains("flatten"), "{}: {about}", command.get_name());
            }
            commands.extend(command.get_subcommands().cloned());
        }
    }

    #[test]
    fn global_flags_may_follow_up() {
        let matches = command_line().try_get_matches_from(["dragnet", "up", "--json"]).unwrap();
        assert!(cli::args::Global::from_arg_matches(&matches).unwrap().json);
    }
}
