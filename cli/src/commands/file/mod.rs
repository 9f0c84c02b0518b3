//! `dragnet file`: shows a file's result, type, headers, strings and bytes, and finds related and similar files.

pub(super) mod answer;
mod content;
pub(super) mod datasets;
mod matches;
mod path;
mod related;
mod show;
pub(super) mod sightings;
mod similar;

use anyhow::{Result, anyhow};
use clap::{
    Subcommand,
    builder::{OsStringValueParser, TypedValueParser as _},
};
use client::{Cluster, hints::Term, locate::Located};
use types::FileHash;

use self::path::HashOrPath;
use super::{Context, hints};
use crate::{render::coverage::EXIT_UNKNOWN, report::CheckFailed};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show a file's result, findings and hunts, and its hashes, places, type, headers and archive members
    #[command(after_help = "\
The result is matched, incomplete, pending, dismissed, clean or excluded, with its reason and remedy. It is unknown if \
some places are not explained, or if no listing has found the path. Works for clean, unreadable, excluded and deleted \
files, and for archive members. A worker reads a hashed file in its sandbox, which the audit log records.

The exit code does not depend on the result. It is 1 if no corpus has the file, or if no copy of a hashed file can be \
read, as after its deletion. It is 4 if it is unknown whether there is such a file.

Examples:
  dragnet file show 44d88612fea8a8f36de82e1278abb02f
  dragnet file show /srv/www/index.php
  dragnet file show 's3://mail/in/4471.zip!/invoice.exe' --json | jq -r .answer.result")]
    Show {
        /// The file's SHA-256, SHA-1 or MD5, or its path or URL
        #[arg(value_name = "HASH|PATH", value_parser = OsStringValueParser::new().try_map(path::parse))]
        file: HashOrPath,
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
Runs one search for each value, in files and archive members. The results include the file itself. Signers are \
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
    /// List the files that share a file's rare strings, or print a YARA rule for them
    #[command(after_help = "\
Works for any format, and for archive members. Chooses up to 32 rare strings, and searches for the files that have a \
third of them, in ASCII or UTF-16. Packed files cannot be compared. Exits with 4 if the file has too few rare strings, \
or if a file that may be similar could not be read.

A path that no corpus has is read on this machine, and only the candidates among its strings are sent. Name a \
file whose hash is not recorded yet as SHA256@PATH.

Examples:
  dragnet file similar ~/Downloads/sample.bin
  dragnet file similar 'mail.zip!/invoice.exe'
  dragnet file similar 44d88612fea8a8f36de82e1278abb02f --known-good clean-os
  dragnet file similar 44d88612fea8a8f36de82e1278abb02f --not 69630e4574ec6798239b091cda43dca0
  dragnet file similar 44d88612fea8a8f36de82e1278abb02f --rule > rules/variants.yar")]
    Similar(similar::Options),
}

pub async fn run(command: Command, ctx: &mut Context) -> Result<()> {
    match command {
        Command::Show { file: HashOrPath::Hash(hash) } => {
            let found = ctx.cluster.answer_hash(hash).await;
            if found.as_ref().is_err_and(is_absence) && !ctx.out.is_json() {
                Box::pin(show::print_recorded(hash, ctx)).await?;
            }
            let (file, answer) = explain_absence(found, &[hash], &ctx.cluster).await?;
            Box::pin(show::run(&file, answer, ctx)).await
        }
        Command::Show { file: HashOrPath::Path(path) } => Box::pin(path::run(&path, ctx)).await,
        Command::Strings { hash, all } => {
            let file = locate(&ctx.cluster, hash).await?;
            if all {
                Box::pin(content::all_strings(&file, ctx)).await
            } else {
                Box::pin(content::first_strings(&file, ctx)).await
            }
        }
        Command::Hex { hash, offset, length } => {
            let file = locate(&ctx.cluster, hash).await?;
            Box::pin(content::hex(&file, offset, length, ctx)).await
        }
        Command::Related { hash, options } => {
            let file = locate(&ctx.cluster, hash).await?;
            Box::pin(related::run(&file, options, ctx)).await
        }
        Command::Similar(options) => Box::pin(similar::run(options, ctx)).await,
    }
}

async fn locate(cluster: &Cluster, hash: FileHash) -> Result<Located> {
    explain_absence(cluster.locate(hash).await, &[hash], cluster).await
}

fn is_absence(error: &client::Error) -> bool {
    matches!(error, client::Error::NoSuchFile(_) | client::Error::Inconclusive(_))
}

/// Prints the hints for the one of `hashes` that no file has, if that is the error in `result`.
async fn explain_absence<T>(result: client::Result<T>, hashes: &[FileHash], cluster: &Cluster) -> Result<T> {
    if let Err(error) = &result
        && is_absence(error)
    {
        let message = error.to_string();
        let absent = hashes.iter().map(ToString::to_string).filter(|hash| message.contains(hash.as_str()));
        let terms: Vec<Term> = absent.map(Term::Hash).collect();
        hints::print(cluster, &terms).await;
    }
    result.map_err(unknown_if_inconclusive)
}

/// Gives the exit code for an unknown answer to the error for a file that a gap may hide.
fn unknown_if_inconclusive(error: client::Error) -> anyhow::Error {
    match error {
        client::Error::Inconclusive(message) => CheckFailed { exit_code: EXIT_UNKNOWN, message }.into(),
        error => error.into(),
    }
}

fn parse_hash(text: &str) -> Result<FileHash> {
    text.trim().parse().map_err(|_| match client::hints::hash_problem(text) {
        Some(problem) => anyhow!(problem),
        None => anyhow!("expected 32, 40 or 64 hex digits; `dragnet lookup --path TEXT` finds a file's hash"),
    })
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
