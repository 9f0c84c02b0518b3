//! `dragnet man`: generates man pages from the `--help` text.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use clap_mangen::{
    Man,
    roff::{Roff, roman},
};

use crate::render::{Out, plural};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  dragnet man ~/.local/share/man/man1      and then: man dragnet-scan")]
pub struct Args {
    /// Output directory; created if it does not exist
    dir: PathBuf,
}

/// Writes a page for each of `programs` and each of their subcommands.
pub fn run(args: &Args, programs: Vec<clap::Command>, out: &mut Out) -> Result<()> {
    let Args { dir } = args;
    let failed = || format!("failed to write man pages to {}", dir.display());
    fs::create_dir_all(dir).with_context(failed)?;
    let mut pages = 0;
    for mut program in programs {
        program = program.disable_help_subcommand(true);
        program.build(); // sets full command names, such as dragnet-rules-push
        write_pages(&program, dir, &mut pages).with_context(failed)?;
    }
    if out.is_json() {
        return out.value(&serde_json::json!({ "folder": dir.to_string_lossy(), "pages": pages }));
    }
    out.line(format!("{} written to {}", plural(pages, "man page"), dir.display()))
}

fn write_pages(command: &clap::Command, dir: &Path, pages: &mut u64) -> io::Result<()> {
    command.get_subcommands().try_for_each(|command| write_pages(command, dir, pages))?;
    let page = Man::new(command.clone()).manual("Dragnet").source(concat!("Dragnet ", env!("CARGO_PKG_VERSION")));
    let mut file = File::create(dir.join(page.get_filename()))?;
    page.render_title(&mut file)?;
    page.render_name_section(&mut file)?;
    page.render_synopsis_section(&mut file)?;
    page.render_description_section(&mut file)?;
    if command.get_arguments().next().is_some() {
        page.render_options_section(&mut file)?;
    }
    if command.has_subcommands() {
        page.render_subcommands_section(&mut file)?;
    }
    if let Some(notes) = command.get_after_long_help().or(command.get_after_help()) {
        notes_to_roff(&notes.to_string()).to_writer(&mut file)?;
    }
    *pages += 1;
    file.flush()
}

/// Converts after-help text to roff. Paragraphs are reflowed, and indented example lines are kept verbatim.
fn notes_to_roff(notes: &str) -> Roff {
    let mut roff = Roff::new();
    roff.control("SH", ["NOTES AND EXAMPLES"]);
    let mut is_example = false;
    for line in notes.lines() {
        if is_example != line.starts_with("  ") {
            is_example = !is_example;
            roff.control(if is_example { "nf" } else { "fi" }, []);
        }
        match line {
            "" => roff.control("PP", []),
            _ => roff.text([roman(line)]),
        };
    }
    roff.control("fi", []);
    roff
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn every_command_has_a_page_with_verbatim_examples() {
        let dir = tempfile::tempdir().unwrap();
        let man_dir = dir.path().join("man1");
        let other = clap::Command::new("kv-server").about("Serves").after_help("Example:\n  kv-server --dataset x");
        run(&Args { dir: man_dir.clone() }, vec![crate::args::Args::command(), other], &mut Out::new(true)).unwrap();
        let push = fs::read_to_string(man_dir.join("dragnet-rules-push.1")).unwrap();
        assert!(push.contains(".SH OPTIONS") && push.contains("\n  dragnet rules push webshells.yar "), "{push}");
        assert!(fs::read_to_string(man_dir.join("kv-server.1")).unwrap().contains("\nExample:\n.nf\n  kv\\-server"));
        assert!(man_dir.join("dragnet.1").exists());
    }
}
