//! `dragnet completions`: prints a shell completion script.
//!
//! clap generates the part that completes commands and options. For bash, zsh and fish, a hook first asks
//! `names` whether the cursor is at the name of a corpus or ruleset.

pub(crate) mod names;

use anyhow::{Context as _, Result};
use clap::Command;
use clap_complete::Shell;

use crate::{program::Bundle, render::Out};

/// The first line of the completion function in clap's scripts for bash and zsh.
const FUNCTION_START: &str = "_dragnet() {\n";

#[derive(Debug, clap::Args)]
#[command(after_help = "\
In bash, zsh and fish, the names of corpora and rulesets are completed too, if the cluster responds within 1 s.

Examples:
  source <(dragnet completions bash)                                        this shell only
  dragnet completions zsh > ~/.zfunc/_dragnet                               zsh, with ~/.zfunc in fpath
  dragnet completions fish > ~/.config/fish/completions/dragnet.fish        fish")]
pub struct Args {
    /// Shell to generate completions for
    shell: Shell,
}

pub fn run(args: &Args, bundle: &Bundle, out: &mut Out) -> Result<()> {
    let mut command_line = with_servers((bundle.command_line)(), (bundle.programs)());
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut command_line, "dragnet", &mut script);
    let script = String::from_utf8(script).context("the completion script is not valid UTF-8")?;
    out.raw(with_names(script, args.shell).as_bytes())
}

/// Returns a command tree in which the servers are subcommands too. They do not get the CLI's global options.
fn with_servers(mut cli: Command, servers: Vec<Command>) -> Command {
    // This copies the global options to the CLI's own subcommands, and adds those for help and the version.
    cli.build();
    let servers = servers.into_iter().map(|server| {
        let invocation = format!("dragnet {}", server.get_name());
        server.bin_name(invocation)
    });
    Command::new("dragnet")
        .disable_help_flag(true)
        .disable_help_subcommand(true)
        .version(env!("CARGO_PKG_VERSION"))
        .disable_version_flag(true)
        .args(cli.get_arguments().map(|option| option.clone().global(false)))
        .subcommands(cli.get_subcommands().cloned())
        .subcommands(servers)
}

/// Adds the hook that completes names, if the shell has one.
fn with_names(script: String, shell: Shell) -> String {
    let insert = |hook: &str| script.replacen(FUNCTION_START, &format!("{FUNCTION_START}{hook}"), 1);
    match shell {
        Shell::Bash => insert(include_str!("hook.bash")),
        Shell::Zsh => insert(include_str!("hook.zsh")),
        Shell::Fish => {
            // After an option that takes a value, fish offers only the completions of that option.
            let options: Vec<_> = names::OPTIONS.iter().map(|(option, _)| *option).collect();
            script + &include_str!("hook.fish").replace("OPTIONS", &options.join(" "))
        }
        _ => script,
    }
}
