//! Compares searching and sorting rules over HTTP with `grep` over their sources.
//!
//! Each generated rule is one line, so `grep -c` counts the same rules. Dragnet's times cover whole HTTP requests,
//! including the calls to the leader and the first page of rows.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use types::Digest;

use crate::cluster::Cluster;
use crate::findings::server::Server;
use crate::machine;
use crate::measure::{percentile, timed};
use crate::report::{Better, Report, Row, median};

const TARGET_MS: f64 = 300.0;
const RULES_PER_RULESET: u32 = 10_000;
/// Every 10th rule matches one file.
const RULES_PER_FINDING: usize = 10;
const PEER_ROUNDS: usize = 5;
const SORTS: [&str; 6] = ["name", "severity", "findings", "false_positives", "cost", "changed"];

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Number of rulesets, each with 10,000 rules
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=20))]
    rulesets: u32,
    /// Number of times that each HTTP request is sent
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    requests: u32,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    for detail in machine::describe() {
        println!("{detail}");
    }
    let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
    let cluster = Cluster::start(machine::cores()?, &[])?;
    let rule_count = args.rulesets * RULES_PER_RULESET;
    let corpora = cluster.add_corpora("files", &[write_corpus(dir.path(), rule_count)?])?;
    let mut sources = Vec::new();
    for number in 0..args.rulesets {
        let source = write_ruleset(dir.path(), number, "first")?;
        cluster.sweep(&format!("rules-{number}"), &source, &corpora)?;
        sources.push(source);
    }

    let server = Server::start(cluster.address(), &dir.path().join("web"))?;
    server.wait_for_index()?;
    let (listed, cold_ms) = find(&server, "")?;
    let mut rows = vec![
        Row::expect_equal("listed rules", "rules", listed, rule_count.into()),
        Row::standalone("first request, which indexes all rulesets", "ms", cold_ms),
    ];
    for (label, text) in searches() {
        let (total, ours) = p95(&server, &format!("q={}", text.replace(' ', "+")), args.requests)?;
        let (expected, peer) = grep(&text, &sources)?;
        ensure!(total == expected, "{label}: Dragnet counts {total}, but grep counts {expected}");
        let label = format!("search for {label}, p95 (peer: median)");
        rows.push(Row::against_peer(&label, "ms", ours, peer, Better::Lower).with_ours_below(TARGET_MS));
    }
    for sort in SORTS {
        let (_, ours) = p95(&server, &format!("q=family&sort={sort}"), args.requests)?;
        rows.push(Row::standalone(&format!("search all, sort by {sort}, p95"), "ms", ours).with_ours_below(TARGET_MS));
    }
    cluster.sweep("rules-0", &write_ruleset(dir.path(), 0, "second")?, &corpora)?;
    rows.push(Row::standalone("first request after a push to one ruleset", "ms", find(&server, "")?.1));
    rows.push(Row::standalone("peak memory of the web server", "MiB", server.peak_memory()?));

    let report = Report(rows);
    println!("\n{report}");
    println!("written to {}", report.save("catalog")?.display());
    Ok(())
}

/// Returns labels and texts that mean the same to Dragnet and to `grep -iF`.
fn searches() -> [(&'static str, String); 5] {
    [
        ("a CVE", "cve-2021-10042".to_owned()),
        ("a hash", hash(7_000, 0).to_string()),
        ("hex bytes", hex_bytes(&hash(7_000, 1).as_bytes()[..8])),
        ("a word of every rule", "detects".to_owned()),
        ("an absent word", "nowhere".to_owned()),
    ]
}

/// Returns the number of matching rules, and the time in milliseconds.
fn find(server: &Server, query: &str) -> Result<(u64, f64)> {
    let (page, time) = timed(|| server.get_from_tenant(&format!("/rules?{query}")))?;
    Ok((page["total"].as_u64().context("the page has no total")?, time.as_secs_f64() * 1e3))
}

fn p95(server: &Server, query: &str, requests: u32) -> Result<(u64, f64)> {
    let mut total = 0;
    let mut times = Vec::new();
    for _ in 0..requests {
        let (count, time) = find(server, query)?;
        total = count;
        times.push(time);
    }
    times.sort_by(f64::total_cmp);
    Ok((total, percentile(&times, 0.95)))
}

/// Returns the number of matching lines, and the median time in milliseconds.
fn grep(text: &str, sources: &[PathBuf]) -> Result<(u64, f64)> {
    let mut command = Command::new("grep");
    command.env("LC_ALL", "C").args(["-chiF", text]).args(sources);
    let mut total = 0;
    let mut times = Vec::new();
    for _ in 0..PEER_ROUNDS {
        let (output, time) = timed(|| command.output().context("failed to run grep"))?;
        total = String::from_utf8(output.stdout)?.lines().map(str::parse::<u64>).sum::<Result<u64, _>>()?;
        times.push(time.as_secs_f64() * 1e3);
    }
    Ok((total, median(&times)))
}

fn hash(rule: u32, purpose: u32) -> Digest {
    Digest::of(format!("{rule} {purpose}").as_bytes())
}

fn hex_bytes(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02X}")).collect::<Vec<_>>().join(" ")
}

/// Writes rules of about 1 KiB. `edition` changes the first one.
fn write_ruleset(dir: &Path, number: u32, edition: &str) -> Result<PathBuf> {
    let mut text = String::new();
    for offset in 0..RULES_PER_RULESET {
        let rule = number * RULES_PER_RULESET + offset;
        let sample = hash(rule, 0);
        let code = hex_bytes(hash(rule, 1).as_bytes());
        let cve = 10_000 + rule % 500;
        let score = rule % 100;
        let note = if offset == 0 { edition } else { "none" };
        write!(
            text,
            "rule Family_{sample:.8}_{rule} : group_{score} {{ meta: description = \"Detects a loader that exploits \
             CVE-2021-{cve}\" hash = \"{sample}\" score = {score} note = \"{note}\" strings: $code = {{ {code} }}",
            sample = sample.to_string(),
        )?;
        for purpose in 2..10 {
            write!(text, " $s{purpose} = \"{}\\\\stage.dll\"", hash(rule, purpose))?;
        }
        text.push_str(" condition: any of them }\n");
    }
    let path = dir.join(format!("rules-{number}.yar"));
    fs::write(&path, text).with_context(|| format!("failed to write {}", path.display()))?;
    Ok(path)
}

fn write_corpus(dir: &Path, rule_count: u32) -> Result<PathBuf> {
    let corpus = dir.join("files");
    fs::create_dir(&corpus)?;
    for rule in (0..rule_count).step_by(RULES_PER_FINDING) {
        fs::write(corpus.join(rule.to_string()), hash(rule, 1).as_bytes()).context("failed to write the corpus")?;
    }
    Ok(corpus)
}
