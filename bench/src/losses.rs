//! Compares `dragnet rules test --against` with running `yara` over the whole corpus before and after an edit.
//!
//! The corpus has the versions of one generated program, of which every 10th is inside an archive, among unrelated
//! files. `yara` does not open archives, so it gets a copy of each member.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::cluster::Cluster;
use crate::measure::timed;
use crate::programs::binary_dir;
use crate::report::{Better, Report, Row, median};
use crate::{generate, machine};

const FINDINGS: usize = 1_000;
const STRINGS: usize = 9;
const FILE_BYTES: usize = 64 << 10;
const MAX_SECONDS: f64 = 10.0;
const ROUNDS: usize = 3;
const DEPLOYED: &str = "3 of them";
const EDITS: [&str; 3] = ["6 of them", "all of them", "3 of them and filesize < 72KB"];

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Number of unrelated files in the smaller corpus. The larger one has 10 times as many
    #[arg(long, default_value_t = 2_000)]
    unrelated: usize,
}

/// One corpus with its cluster.
struct Setup {
    dir: tempfile::TempDir,
    cluster: Cluster,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    for detail in machine::describe() {
        println!("{detail}");
    }
    let mut rows = Vec::new();
    let mut read_bytes = Vec::new();
    for unrelated in [args.unrelated, 10 * args.unrelated] {
        let setup = Setup::new(unrelated)?;
        if read_bytes.is_empty() {
            rows.push(setup.check_lost_files("yara-x")?);
            rows.push(setup.check_lost_files("libyara")?);
        }
        setup.deploy("libyara")?;
        let mut ours = Vec::new();
        let mut peer = Vec::new();
        let mut bytes = 0;
        for _ in 0..ROUNDS {
            let (comparison, time) = timed(|| setup.compare(EDITS[0]))?;
            bytes = comparison["read_bytes"].as_u64().context("the comparison has no read_bytes")?;
            ours.push(time.as_secs_f64());
            peer.push(timed(|| setup.lost_by_yara(EDITS[0]))?.1.as_secs_f64());
        }
        let label = format!("1 changed rule with {FINDINGS} findings, among {unrelated} files");
        let row = Row::against_peer(&label, "s", median(&ours), median(&peer), Better::Lower);
        rows.push(row.with_ours_below(MAX_SECONDS));
        read_bytes.push(bytes);
    }
    rows.push(Row::expect_equal(
        "bytes read, against a tenth of the unrelated files",
        "B",
        read_bytes[1],
        read_bytes[0],
    ));
    let report = Report(rows);
    println!("\n{report}");
    println!("written to {}", report.save("losses")?.display());
    Ok(())
}

impl Setup {
    fn new(unrelated: usize) -> Result<Self> {
        let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
        let files = dir.path().join("files");
        let members = dir.path().join("members");
        for path in [&files, &members] {
            fs::create_dir(path)?;
        }
        generate::files(&files, unrelated, FILE_BYTES, 1)?;
        for version in 0..FINDINGS {
            let name = format!("program-{version}");
            let is_member = version % 10 == 0;
            fs::write(if is_member { &members } else { &files }.join(&name), program(version))?;
            if is_member {
                let mut zip = Command::new("zip");
                zip.arg("-qj").arg(files.join(format!("archive-{version}.zip"))).arg(members.join(name));
                ensure!(zip.status().context("failed to run zip")?.success(), "zip failed");
            }
        }
        let cluster = Cluster::start(machine::cores()?, &[])?;
        cluster.dragnet(&["corpus", "add", "files", text(&files)?, "--list-every", "24h"])?;
        Ok(Self { dir, cluster })
    }

    fn write_rule(&self, condition: &str) -> Result<PathBuf> {
        let strings: String = (0..STRINGS).map(|number| format!("$s{number} = \"{}\" ", marker(number))).collect();
        let path = self.dir.path().join("team.yar");
        fs::write(&path, format!("rule family {{ strings: {strings} condition: {condition} }}"))?;
        Ok(path)
    }

    fn deploy(&self, engine: &str) -> Result<()> {
        self.cluster.dragnet(&["rules", "push", text(&self.write_rule(DEPLOYED)?)?, "--engine", engine])?;
        self.cluster.dragnet(&["hunt", "watch", "team", "--until-caught-up"]).map(drop)
    }

    /// Fails unless each edit loses exactly the files that it loses with `yara`.
    fn check_lost_files(&self, engine: &str) -> Result<Row> {
        self.deploy(engine)?;
        let mut ours = 0;
        let mut peer = 0;
        for edit in EDITS {
            let comparison = self.compare(edit)?;
            let files = comparison["files"].as_array().into_iter().flatten().filter(|file| file["result"] == "lost");
            let lost: BTreeSet<_> =
                files.filter_map(|file| file["member"].as_str().or(file["path"].as_str())).map(file_name).collect();
            let expected = self.lost_by_yara(edit)?;
            ensure!(lost == expected, "with {engine}, the files that `{edit}` loses differ from yara's");
            ours += lost.len() as u64;
            peer += expected.len() as u64;
        }
        Ok(Row::expect_equal(
            &format!("lost files and members of {} edits, {engine}", EDITS.len()),
            "files",
            ours,
            peer,
        ))
    }

    fn compare(&self, condition: &str) -> Result<Value> {
        let mut command = Command::new(binary_dir()?.join("dragnet"));
        command.args([
            "--json",
            "--cluster",
            self.cluster.address(),
            "rules",
            "test",
            "--against",
            "team",
            "--no-sample",
        ]);
        let output = command.arg(self.write_rule(condition)?).output().context("failed to run dragnet")?;
        ensure!(output.status.code() == Some(3), "the test found no loss: {}", String::from_utf8_lossy(&output.stderr));
        Ok(serde_json::from_slice::<Value>(&output.stdout)?["comparison"].take())
    }

    fn lost_by_yara(&self, condition: &str) -> Result<BTreeSet<String>> {
        Ok(&self.yara(DEPLOYED)? - &self.yara(condition)?)
    }

    /// Returns the names of the matching files and members.
    fn yara(&self, condition: &str) -> Result<BTreeSet<String>> {
        let mut command = Command::new("yara");
        command.args(["-r", "-p", &machine::cores()?.to_string()]).arg(self.write_rule(condition)?);
        let output = command.arg(self.dir.path()).output().context("failed to run yara")?;
        ensure!(output.status.success(), "yara failed with {}", output.status);
        let names = String::from_utf8_lossy(&output.stdout).lines().map(file_name).collect::<Vec<_>>();
        Ok(names.into_iter().filter(|name| name != "team.yar").collect())
    }
}

fn marker(number: usize) -> String {
    format!("family-marker-{number}")
}

/// Returns a version of the program. It has 3 to 9 of the strings, and 64 to 80 KiB of other bytes.
fn program(version: usize) -> Vec<u8> {
    let markers: String = (version % 7..STRINGS).map(marker).collect();
    let mut content = format!("version {version} {markers}").into_bytes();
    content.extend(b"padding ".iter().cycle().take(FILE_BYTES + version * 16));
    content
}

fn file_name(path: &str) -> String {
    path.rsplit('/').next().unwrap_or(path).to_owned()
}

fn text(path: &Path) -> Result<&str> {
    path.to_str().context("the temporary directory's path is not UTF-8")
}
