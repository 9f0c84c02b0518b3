//! `dragnet completions`: prints a shell completion script.

use anyhow::Result;
use clap_complete::Shell;

use crate::render::Out;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  source <(dragnet completions bash)                                        this shell only
  dragnet completions zsh > ~/.zfunc/_dragnet                               zsh, with ~/.zfunc in fpath
  dragnet completions fish > ~/.config/fish/completions/dragnet.fish        fish")]
pub struct Args {
    /// Shell to generate completions for
    shell: Shell,
}

pub fn run(args: &Args, mut command_line: clap::Command, out: &mut Out) -> Result<()> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut command_line, "dragnet", &mut script);
    out.raw(&script)
}
