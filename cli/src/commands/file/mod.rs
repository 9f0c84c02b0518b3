//! `dragnet file`: shows a stored file's type, headers, strings and bytes, and finds related files.

mod content;
mod related;
mod show;
pub(super) mod sightings;

use anyhow::Result;
use clap::Subcommand;
use types::FileHash;

use super::Context;
use crate::{render::coverage::EXIT_UNKNOWN, report::CheckFailed};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show a file's hashes, places, type, executable headers and archive members
    #[command(after_help = "\
Works for clean files and archive members too. A worker reads the file in its sandbox, and the read is recorded in the \
audit log. If no copy can be read, as for a deleted file, prints the stored hashes and places and exits with 1. \
Exits with 4 if it is unknown whether a file has the hash.

Examples:
  dragnet file show 44d88612fea8a8f36de82e1278abb02f
  dragnet file show 44d88612fea8a8f36de82e1278abb02f --json | jq .details.format")]
    Show {
        /// The file's SHA-256, SHA-1 or MD5
        #[arg(value_parser = parse_hash)]
        hash: FileHash,
    },
    /// List a file's ASCII and UTF-16 strings with their offsets
    #[command(after_help = "\
A string has at least 6 printable characters, and is cut after 512.

Examples:
  dragnet file strings 44d88612fea8a8f36de82e1278abb02f
  dragnet file strings 44d88612fea8a8f36de82e1278abb02f --all | grep -i http")]
    Strings {
        /// The file's SHA-256, SHA-1 or MD5
        #[arg(value_parser = parse_hash)]
        hash: FileHash,
        /// List all strings, not only the first 1,000. Requires the curator role or a higher one
        #[arg(long)]
        all: bool,
    },
    /// Print a part of a file as a hex dump
    #[command(after_help = "\
Requires the curator role or a higher one, as a download does.

Example:
  dragnet file hex 44d88612fea8a8f36de82e1278abb02f --offset 0x400 --length 1KiB")]
    Hex {
        /// The file's SHA-256, SHA-1 or MD5
        #[arg(value_parser = parse_hash)]
        hash: FileHash,
        /// Offset of the first byte, such as 1024 or 0x400
        #[arg(long, value_name = "N", default_value = "0", value_parser = parse_bytes)]
        offset: u64,
        /// Number of bytes, such as 256, 0x100 or 4KiB
        #[arg(long, value_name = "N", default_value = "256", value_parser = parse_length)]
        length: u64,
    },
    /// List the files that share a PE file's imphash, signer or PDB path, with their hosts and findings
    #[command(after_help = "\
Runs one search for each value, in stored files and archive members. The results include the file itself. Signers are \
compared by certificate, and signatures are not verified. Exits with 4 if a file that may be related could not be read.

Examples:
  dragnet file related 44d88612fea8a8f36de82e1278abb02f
  dragnet file related 44d88612fea8a8f36de82e1278abb02f --by signer --json | jq -r '.files[].host'")]
    Related {
        /// The file's SHA-256, SHA-1 or MD5
        #[arg(value_parser = parse_hash)]
        hash: FileHash,
        #[command(flatten)]
        options: related::Options,
    },
}

pub async fn run(command: Command, ctx: &mut Context) -> Result<()> {
    let (Command::Show { hash }
    | Command::Strings { hash, .. }
    | Command::Hex { hash, .. }
    | Command::Related { hash, .. }) = command;
    let located = ctx.cluster.locate(hash).await;
    let is_absent = matches!(located, Err(client::Error::NoSuchFile(_) | client::Error::Inconclusive(_)));
    if is_absent && matches!(command, Command::Show { .. }) && !ctx.out.is_json() {
        Box::pin(show::print_recorded(hash, ctx)).await?;
    }
    let file = match located {
        Err(client::Error::Inconclusive(message)) => {
            return Err(CheckFailed { exit_code: EXIT_UNKNOWN, message }.into());
        }
        located => located?,
    };
    match command {
        Command::Show { .. } => Box::pin(show::run(&file, ctx)).await,
        Command::Strings { all: false, .. } => Box::pin(content::first_strings(&file, ctx)).await,
        Command::Strings { all: true, .. } => Box::pin(content::all_strings(&file, ctx)).await,
        Command::Hex { offset, length, .. } => Box::pin(content::hex(&file, offset, length, ctx)).await,
        Command::Related { options, .. } => Box::pin(related::run(&file, options, ctx)).await,
    }
}

fn parse_hash(text: &str) -> Result<FileHash, &'static str> {
    text.trim()
        .parse()
        .map_err(|_| "expected 32, 40 or 64 hex digits; `dragnet lookup --path TEXT` finds a file's hash")
}

/// Parses a size, or a hexadecimal number as findings show offsets.
fn parse_bytes(text: &str) -> Result<u64, String> {
    match text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
        Some(digits) => u64::from_str_radix(digits, 16).map_err(|_| "expected 1 to 16 hex digits after 0x".to_owned()),
        None => types::parse::size(text).map_err(|error| error.to_string()),
    }
}

fn parse_length(text: &str) -> Result<u64, String> {
    Some(parse_bytes(text)?).filter(|length| *length > 0).ok_or_else(|| "must be at least 1".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_are_decimal_or_hexadecimal() {
        assert_eq!(["0", "1024", "0x00000400", "1KiB"].map(parse_bytes), [Ok(0), Ok(1024), Ok(1024), Ok(1024)]);
        assert!(["0", "0x", "0x0", "-1", "ff"].into_iter().all(|text| parse_length(text).is_err()));
    }
}
