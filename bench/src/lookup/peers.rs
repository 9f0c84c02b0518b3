//! The baselines for look-ups: an indexed SQLite table, and `grep` over a listing in the format of `sha256sum`.
//!
//! Both hold only the SHA-256 of each file and member, and are asked for that.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{BufWriter, Write as _};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use rusqlite::Connection;
use tempfile::TempDir;
use types::Digest;

use crate::synthetic::{self, Files, Wanted};

const LISTING: &str = "SHA256SUMS";

pub(crate) struct Peers {
    database: Connection,
    dir: TempDir,
}

impl Peers {
    /// Writes the database and the listing for a corpus of `total` files.
    pub(crate) fn create(files: &Files, total: u32) -> Result<Self> {
        let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
        let mut listing = BufWriter::new(File::create(dir.path().join(LISTING))?);
        let database = Connection::open(dir.path().join("files.db"))?;
        database.execute_batch(
            "pragma journal_mode = off; pragma synchronous = off; pragma cache_size = -262144;
             create table files (sha256 blob, name text); begin",
        )?;
        let mut insert = database.prepare("insert into files values (?, ?)")?;
        let members = (0..total).filter(|number| synthetic::is_archive(*number)).map(|number| (number, true));
        for (number, is_member) in (0..total).map(|number| (number, false)).chain(members) {
            let (sha256, name) = (files.hashes(number, is_member).sha256, synthetic::name(number, is_member));
            writeln!(listing, "{sha256}  {name}")?;
            insert.execute((sha256.as_bytes().as_slice(), name))?;
        }
        drop(insert);
        listing.flush()?;
        database.execute_batch("create index by_hash on files (sha256); commit")?;
        rustix::fs::sync(); // so that writing back the files does not disturb the measurement
        Ok(Self { database, dir })
    }

    /// Returns the places of each hash, using one indexed query per hash.
    pub(crate) fn sqlite(&self, wanted: &[Wanted]) -> Result<Vec<Vec<String>>> {
        let transaction = self.database.unchecked_transaction()?;
        let mut select = transaction.prepare("select name from files where sha256 = ?")?;
        let mut found = Vec::new();
        for Wanted { sha256, .. } in wanted {
            let names = select.query_map([sha256.as_bytes().as_slice()], |row| row.get::<_, String>(0))?;
            found.push(names.collect::<Result<Vec<_>, _>>()?);
        }
        Ok(found)
    }

    /// Returns the places of each hash, using one run of `grep -F -f`.
    pub(super) fn grep(&self, wanted: &[Wanted]) -> Result<Vec<Vec<String>>> {
        let patterns = self.dir.path().join("patterns");
        fs::write(&patterns, wanted.iter().map(|it| it.sha256.to_string()).collect::<Vec<_>>().join("\n"))?;
        let mut command = Command::new("grep");
        command.env("LC_ALL", "C").args(["-F", "-f"]).arg(patterns).arg(self.dir.path().join(LISTING));
        let output = command.output().context("failed to run grep")?;
        // The status is 1 if no line matches.
        ensure!(matches!(output.status.code(), Some(0 | 1)), "grep failed with {}", output.status);
        let mut found: HashMap<Digest, Vec<String>> = HashMap::new();
        for line in String::from_utf8(output.stdout)?.lines() {
            let (sha256, name) = line.split_once("  ").context("grep printed an incomplete line")?;
            found.entry(sha256.parse()?).or_default().push(name.to_owned());
        }
        Ok(wanted.iter().map(|it| found.remove(&it.sha256).unwrap_or_default()).collect())
    }
}
