//! `dragnet receipt`: prints the coverage report of a hunt, which accounts for every file.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use protocol::v1;
use serde::Serialize;
use types::{Digest, Name, OutcomeCounts, Skipped};

use super::{Context, exceptions, names, rule_failures::RuleFailures};
use crate::render::{bytes, count, elapsed, plural, skipped, utc};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A receipt accounts for every file: matched, clean, or not scanned, by reason. A file that could not be scanned is \
never counted as clean. Entries that the listing skipped, such as unreadable directories, are shown below the sum.

Examples:
  dragnet receipt                               of every hunt
  dragnet receipt webshells --corpus incoming   of one
  dragnet receipt --exceptions                  files that were not scanned, with the reason
  dragnet receipt --json | jq '{ruleset, corpus, matched, clean}'")]
pub struct Args {
    /// Name of the ruleset [default: all]
    name: Option<Name>,
    /// Show only this corpus
    #[arg(long, value_name = "NAME")]
    corpus: Option<Name>,
    /// List the files that have no scan result instead
    #[arg(long)]
    exceptions: bool,
}

/// A hunt's receipt, as `--json` prints it.
#[derive(Debug, Clone, Serialize)]
pub struct Receipt<'a> {
    pub tenant: &'a str,
    pub ruleset: &'a str,
    pub corpus: &'a str,
    pub version: u32,
    pub digest: Digest,
    pub state: &'static str,
    pub stored_files: u64,
    pub stored_bytes: u64,
    #[serde(flatten)]
    pub outcomes: OutcomeCounts,
    pub pending_files: u64,
    pub findings: u64,
    pub done_bytes: u64,
    pub scanned_bytes: u64,
    pub started_at_ms: u64,
    pub caught_up_at_ms: Option<u64>,
    /// Files counted as gone that no listing has confirmed yet.
    pub missing_files: u64,
    /// Entries that the listing skipped. They are not counted in `stored_files`.
    pub not_listed: Skipped,
    pub listing_error: Option<&'a str>,
    /// Files of any outcome for which only some rules have a result. Not a term of the sum.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub without_some_rules: Option<RuleFailures<'a>>,
}

impl<'a> Receipt<'a> {
    pub fn from_hunt(hunt: &'a v1::Hunt) -> Result<Self> {
        let missing = || "the leader's answer does not name the hunt";
        let (ruleset, corpus) = hunt.ruleset.as_ref().zip(hunt.corpus.as_ref()).with_context(missing)?;
        let version = hunt.version.as_ref().and_then(|version| version.version.as_ref()).with_context(missing)?;
        Ok(Self {
            tenant: &ruleset.tenant,
            ruleset: &ruleset.name,
            corpus: &corpus.name,
            version: version.number,
            digest: version.digest().context("the leader's answer is not valid")?,
            state: state_name(hunt.state()),
            stored_files: hunt.stored_files,
            stored_bytes: hunt.stored_bytes,
            outcomes: hunt.outcomes.unwrap_or_default().into(),
            pending_files: hunt.pending_files,
            findings: hunt.findings,
            done_bytes: hunt.done_bytes,
            scanned_bytes: hunt.scanned_bytes,
            started_at_ms: hunt.started_at_ms,
            caught_up_at_ms: hunt.caught_up_at_ms,
            missing_files: hunt.missing_files,
            not_listed: hunt.skipped.unwrap_or_default().into(),
            listing_error: Some(hunt.listing_error.as_str()).filter(|error| !error.is_empty()),
            without_some_rules: RuleFailures::from_proto(hunt.gaps.as_ref()),
        })
    }

    /// Returns the terms of the sum in display order.
    fn terms(&self) -> [(u64, &'static str); 9] {
        let OutcomeCounts { matched, clean, timed_out, crashed, too_large, unreadable, gone, abandoned } =
            self.outcomes;
        [
            (matched, "matched"),
            (clean, "clean"),
            (timed_out, "timed out"),
            (crashed, "crashed the scanner"),
            (too_large, "too large"),
            (unreadable, "unreadable"),
            (gone, "gone before the scan"),
            (abandoned, "abandoned after failed attempts"),
            (self.pending_files, "pending"),
        ]
    }

    pub fn sum(&self) -> u64 {
        self.terms().iter().map(|(files, _)| files).sum()
    }

    pub fn adds_up(&self) -> bool {
        self.sum() == self.stored_files
    }

    /// Returns the number of files that have an outcome.
    pub fn done_files(&self) -> u64 {
        self.stored_files.saturating_sub(self.pending_files)
    }

    /// Returns the number of files that have no result and will not be retried automatically.
    pub fn exceptions(&self) -> u64 {
        self.outcomes.excepted()
    }

    /// Returns the time from the push until the hunt last caught up, including any wait for new files.
    pub fn time(&self) -> Option<Duration> {
        Some(Duration::from_millis(self.caught_up_at_ms?.saturating_sub(self.started_at_ms)))
    }

    /// Formats the receipt as text: a heading, then the terms and their total.
    pub fn text(&self) -> String {
        let mut lines = vec![
            format!("{} in {}: {}", self.ruleset, self.corpus, self.state.replace('_', " ")),
            format!("  rules    version {}, sha256:{}", self.version, self.digest),
            format!("  time     {}", self.times()),
            format!(
                "  bytes    {} stored, {} given to the engine; {}",
                bytes(self.stored_bytes),
                bytes(self.scanned_bytes),
                plural(self.findings, "finding")
            ),
        ];
        lines.extend(sum(&self.terms(), self.stored_files, "stored"));
        if self.missing_files > 0 {
            let missing = crate::render::plural(self.missing_files, "file");
            lines.push(format!("  not confirmed gone: {missing}; those that a listing still finds are scanned again"));
        }
        if self.not_listed.total() > 0 {
            let skipped_text = skipped::text(self.not_listed);
            lines.push(format!("  not listed: {skipped_text} (dragnet corpus show {})", self.corpus));
        }
        if let Some(error) = self.listing_error {
            lines.push(format!("  listing failed: {error}"));
        }
        if let Some(gaps) = &self.without_some_rules {
            lines.push(format!("  {}: dragnet receipt --exceptions", gaps.text()));
        }
        lines.join("\n")
    }

    fn times(&self) -> String {
        let from = utc(self.started_at_ms);
        // No rate is shown, because the interval includes an unknown amount of idle time.
        match (self.time(), self.caught_up_at_ms) {
            (Some(time), Some(index)) => {
                format!("started {from}, last caught up {} ({} later)", utc(index), elapsed(time))
            }
            _ => format!("started {from}, not caught up yet"),
        }
    }
}

/// Formats terms and their total as lines. `expected_total` is the expected total, and `stored` is its label.
pub fn sum(terms: &[(u64, &str)], expected_total: u64, stored: &str) -> Vec<String> {
    let sum: u64 = terms.iter().map(|(files, _)| files).sum();
    let width = count(expected_total.max(sum)).len() + 2;
    let term = |(index, (files, label)): (usize, &(u64, &str))| {
        let (head, sign) = if index == 0 { ("files", ' ') } else { ("", '+') };
        format!("  {head:5}  {sign} {:>width$} {label}", count(*files))
    };
    let mut lines: Vec<_> = terms.iter().enumerate().map(term).collect();
    lines.push(format!("           {}", "─".repeat(width)));
    let conclusion = match sum == expected_total {
        true => format!("{stored}; the sum adds up"),
        false => format!("is the sum, but {} are {stored}: THE RECEIPT DOES NOT ADD UP", count(expected_total)),
    };
    lines.push(format!("         = {:>width$} {conclusion}", count(sum)));
    lines
}

/// Returns whether the corpus has been listed completely and every file has an outcome.
pub fn is_caught_up(hunt: &v1::Hunt) -> bool {
    hunt.state() == v1::HuntState::CaughtUp && hunt.pending_files == 0
}

pub fn state_name(state: v1::HuntState) -> &'static str {
    match state {
        v1::HuntState::Unspecified => "unknown",
        v1::HuntState::Running => "running",
        v1::HuntState::CaughtUp => "caught_up",
        v1::HuntState::Paused => "paused",
        v1::HuntState::Superseded => "superseded",
        v1::HuntState::Retired => "retired",
    }
}

pub async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    let Args { name, corpus, exceptions } = args;
    if exceptions {
        return exceptions::list(name.as_ref(), corpus.as_ref(), ctx).await;
    }
    names::ensure_exists(&ctx.cluster, name.as_ref(), corpus.as_ref()).await?;
    let hunts = ctx.cluster.hunts(false).await?;
    if hunts.is_empty() && name.is_none() && corpus.is_none() {
        return if ctx.out.is_json() { Ok(()) } else { ctx.out.line(names::NO_HUNTS) };
    }
    let all: Result<Vec<_>> = hunts.iter().map(Receipt::from_hunt).collect();
    let is_selected = |receipt: &Receipt<'_>| {
        name.as_ref().is_none_or(|name| name.as_str() == receipt.ruleset)
            && corpus.as_ref().is_none_or(|corpus| corpus.as_str() == receipt.corpus)
    };
    let receipts: Vec<_> = all?.into_iter().filter(is_selected).collect();
    if receipts.is_empty() {
        bail!("there is no such hunt; `dragnet hunt list` shows all");
    }
    for (index, receipt) in receipts.iter().enumerate() {
        match (ctx.out.is_json(), index) {
            (true, _) => ctx.out.object(receipt)?,
            (false, 0) => ctx.out.line(receipt.text())?,
            (false, _) => ctx.out.line(format!("\n{}", receipt.text()))?,
        }
    }
    // This would be a bug. Fail, so that scripts cannot overlook it.
    if receipts.iter().any(|receipt| !receipt.adds_up()) {
        bail!("a receipt does not add up; this is a bug in Dragnet, please report it with the output above");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hunt() -> v1::Hunt {
        let key = |name: &str| Some(v1::Key { tenant: "default".to_owned(), name: name.to_owned() });
        let version = v1::VersionRef { number: 2, digest: vec![0xab; 32] };
        v1::Hunt {
            ruleset: key("webshells"),
            corpus: key("programs"),
            version: Some(v1::RulesetVersion { version: Some(version), ..v1::RulesetVersion::default() }),
            state: v1::HuntState::CaughtUp.into(),
            stored_files: 12_345,
            stored_bytes: 1 << 30,
            outcomes: Some(v1::OutcomeCounts {
                matched: 23,
                clean: 12_300,
                too_large: 2,
                ..v1::OutcomeCounts::default()
            }),
            pending_files: 20,
            scanned_bytes: 1 << 30,
            findings: 24,
            started_at_ms: 1_795_355_063_000,
            caught_up_at_ms: Some(1_795_355_073_000),
            ..v1::Hunt::default()
        }
    }

    #[test]
    fn text_shows_terms_and_total() {
        let hunt = hunt();
        let receipt = Receipt::from_hunt(&hunt).unwrap();
        assert!(receipt.adds_up());
        let text = receipt.text();
        let expected = "\
  files          23 matched
         +   12,300 clean
         +        0 timed out
         +        0 crashed the scanner
         +        2 too large
         +        0 unreadable
         +        0 gone before the scan
         +        0 abandoned after failed attempts
         +       20 pending
           ────────
         =   12,345 stored; the sum adds up";
        assert!(text.ends_with(expected), "{text}");
        let times = "started 2026-11-22 13:44:23Z, last caught up 2026-11-22 13:44:33Z (10 s later)";
        assert!(text.contains(times), "{text}");
    }

    #[test]
    fn unlisted_entries_follow_the_total() {
        let mut hunt = hunt();
        hunt.skipped = Some(v1::Skipped { unreadable: 1, symlinks: 2, ..v1::Skipped::default() });
        hunt.listing_error = "the folder is gone".to_owned();
        let receipt = Receipt::from_hunt(&hunt).unwrap();
        let expected = "\
 stored; the sum adds up
  not listed: 1 folder or file unreadable, 2 symbolic links (dragnet corpus show programs)
  listing failed: the folder is gone";
        assert!(receipt.text().ends_with(expected), "{}", receipt.text());
        let object = serde_json::to_value(receipt).unwrap();
        assert_eq!((&object["not_listed"]["symlinks"], &object["not_listed"]["special"]), (&2.into(), &0.into()));
        assert_eq!(object["listing_error"], "the folder is gone");
    }

    #[test]
    fn rule_failures_are_shown_with_a_hint() {
        let mut hunt = hunt();
        assert!(serde_json::to_value(Receipt::from_hunt(&hunt).unwrap()).unwrap().get("without_some_rules").is_none());
        let rules = vec![v1::RuleWithoutAnswer { rule: "slow".to_owned(), why: "it took too long".to_owned() }];
        hunt.gaps = Some(v1::Gaps { files: 2, rules });
        let receipt = Receipt::from_hunt(&hunt).unwrap();
        let expected = "some rules have no answer about 2 files (slow, it took too long): dragnet receipt --exceptions";
        assert!(receipt.text().ends_with(expected), "{}", receipt.text());
        let object = serde_json::to_value(receipt).unwrap();
        assert_eq!(object["without_some_rules"]["rules"][0]["rule"], "slow");
    }

    #[test]
    fn mismatched_total_is_flagged() {
        let mut hunt = hunt();
        hunt.stored_files += 1;
        let receipt = Receipt::from_hunt(&hunt).unwrap();
        assert!(!receipt.adds_up());
        assert!(receipt.text().contains("DOES NOT ADD UP"));
    }

    #[test]
    fn json_has_every_term() {
        let hunt = hunt();
        let object = serde_json::to_value(Receipt::from_hunt(&hunt).unwrap()).unwrap();
        let terms = [
            "matched",
            "clean",
            "timed_out",
            "crashed",
            "too_large",
            "unreadable",
            "gone",
            "abandoned",
            "pending_files",
        ];
        let sum: u64 = terms.iter().map(|term| object[term].as_u64().unwrap()).sum();
        assert_eq!(object["stored_files"], sum);
        assert_eq!(object["digest"], "ab".repeat(32));
    }
}
