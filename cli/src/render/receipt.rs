//! Formats receipts as text.

use client::{
    reads::name_rules,
    receipt::{FormatsRescan, Receipt},
};

use super::{archives, bytes, count, elapsed, plural, skipped, utc};

/// Describes a number of UPX-packed programs and the remedy. Returns `None` for 0.
pub fn packed_programs(programs: u64) -> Option<String> {
    if programs == 0 {
        return None;
    }
    let programs = plural(programs, "UPX-packed program");
    Some(format!("{programs}; rules see the contents only after `upx -d`"))
}

/// Formats a receipt as text: a heading, then the file count of each outcome and the total.
pub fn text(receipt: &Receipt<'_>) -> String {
    text_with_setting(receipt, false)
}

/// Like [`text`], if it is known whether the corpus opens archives. A paused hunt keeps its earlier setting.
pub fn text_with_setting(receipt: &Receipt<'_>, corpus_opens_archives: bool) -> String {
    let mut lines = vec![
        format!("{} in {}: {}", receipt.ruleset, receipt.corpus, receipt.state.replace('_', " ")),
        format!("  rules    version {}, sha256:{}", receipt.version, receipt.digest),
        format!("  time     {}", times(receipt)),
        format!(
            "  bytes    {} stored, {} scanned; {}",
            bytes(receipt.stored_bytes),
            bytes(receipt.scanned_bytes),
            plural(receipt.findings, "finding")
        ),
    ];
    if receipt.bucket_requests > 0 || receipt.bucket_bytes > 0 {
        lines.push(format!("  bucket   {}", bucket_reads(receipt.bucket_requests, receipt.bucket_bytes)));
    }
    lines.extend(sum(&receipt.terms(), receipt.stored_files, "stored"));
    if receipt.partly_scanned > 0 {
        let files = plural(receipt.partly_scanned, "matched file");
        lines.push(format!("  not fully scanned: {files}: dragnet receipt --exceptions"));
    }
    if let Some(rules) = receipt.disabled_rules {
        lines.push(format!("  not run: {} (dragnet rules overrides)", plural(rules.into(), "disabled rule")));
    }
    if let Some(held) = &receipt.held_rules {
        let rules = super::one_line(&name_rules(held.rules.iter().copied(), held.count.into()));
        lines.push(format!("  held by the read budget: {rules} (dragnet rules approve {})", receipt.ruleset));
    }
    if receipt.index_excluded > 0 {
        let excluded = plural(receipt.index_excluded, "clean file");
        lines.push(format!("  not read: {excluded}, excluded by the content index"));
    }
    if receipt.reused_files > 0 {
        lines.push(format!("  reused: {} got the result of an identical file", plural(receipt.reused_files, "file")));
    }
    let how_to_enable = if corpus_opens_archives && receipt.state == "paused" {
        format!("to open them: dragnet rules resume {}", receipt.ruleset)
    } else {
        format!("to open them: dragnet corpus set {} --archives", receipt.corpus)
    };
    lines.extend(archives::line(&receipt.archives, &how_to_enable));
    lines.extend(packed_programs(receipt.packed_programs).map(|packed| format!("  packed    {packed}")));
    lines.extend(receipt.formats_rescan.map(|rescan| format!("  rescan    {}", formats_rescan(rescan))));
    if receipt.missing_files > 0 {
        let missing = plural(receipt.missing_files, "file");
        lines.push(format!("  not confirmed gone: {missing}; files that the next listing finds are rescanned"));
    }
    if receipt.changing_files > 0 {
        let changing = client::findings::incomplete::changing_files(receipt.changing_files);
        lines.push(format!("  {changing}; the outcomes are those of earlier versions"));
    }
    if let Some(unchecked) = receipt.dataset_check.describe() {
        lines.push(format!("  {} (dragnet corpus show {})", super::one_line(&unchecked), receipt.corpus));
    }
    if let Some(assumed) = receipt.dataset_check.describe_assumed(receipt.ruleset, receipt.corpus) {
        lines.push(format!("  {assumed}"));
    }
    if receipt.not_listed.total() > 0 {
        let skipped_text = skipped::text(receipt.not_listed);
        lines.push(format!("  not listed: {skipped_text} (dragnet corpus show {})", receipt.corpus));
    }
    if let Some(error) = receipt.listing_error {
        lines.push(format!("  listing failed: {error}"));
    }
    if let Some(since) = receipt.listing_overdue_since_ms {
        lines.push(format!("  listing overdue since {}: new files may be missing (dragnet status)", utc(since)));
    }
    if let Some(failures) = &receipt.without_some_rules {
        lines.push(format!("  {}: dragnet receipt --exceptions", failures.text()));
    }
    lines.join("\n")
}

/// Formats what was read from a bucket, such as `1,200 requests, 3.0 MiB read`.
pub fn bucket_reads(requests: u64, bytes_read: u64) -> String {
    format!("{}, {} read", plural(requests, "request"), bytes(bytes_read))
}

fn formats_rescan(rescan: FormatsRescan) -> &'static str {
    match rescan {
        FormatsRescan::Waiting => {
            "this release opens more file formats; earlier results are rescanned once all orchestrators and workers \
             are upgraded, the corpus can be listed, and the hunt is active"
        }
        FormatsRescan::Running => {
            "this release opens more file formats; earlier results are being rescanned at background priority"
        }
    }
}

fn times(receipt: &Receipt<'_>) -> String {
    let from = utc(receipt.started_at_ms);
    // No rate is shown, because the interval includes an unknown amount of idle time.
    match (receipt.time(), receipt.caught_up_at_ms) {
        (Some(time), Some(caught_up)) => {
            format!("started {from}, last caught up {} ({} later)", utc(caught_up), elapsed(time))
        }
        _ if receipt.state == "paused" && receipt.outcomes.total() == 0 => {
            format!("not started; to start it: dragnet rules resume {}", receipt.ruleset)
        }
        _ => format!("started {from}, not caught up yet"),
    }
}

/// Formats labeled file counts as a column addition, and states whether they add up to `expected_total`. `stored` is
/// the label for that total.
pub fn sum(terms: &[(u64, &str)], expected_total: u64, stored: &str) -> Vec<String> {
    sum_of("files", terms, expected_total, stored)
}

/// Like [`sum`], but for items other than files. `noun` names the items and must fit in 6 characters.
pub fn sum_of(noun: &str, terms: &[(u64, &str)], expected_total: u64, stored: &str) -> Vec<String> {
    let sum: u64 = terms.iter().map(|(files, _)| files).sum();
    let width = count(expected_total.max(sum)).len() + 2;
    let term = |(index, (files, label)): (usize, &(u64, &str))| {
        let (head, sign) = if index == 0 { (noun, ' ') } else { ("", '+') };
        format!("  {head:6} {sign} {:>width$} {label}", count(*files))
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

#[cfg(test)]
mod tests {
    use protocol::v1;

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
            archives: Some(types::ArchiveTotals::new(true).into()),
            ..v1::Hunt::default()
        }
    }

    #[test]
    fn text_shows_terms_and_total() {
        let hunt = hunt();
        let receipt = Receipt::from_hunt(&hunt).unwrap();
        assert!(receipt.adds_up());
        let text = text(&receipt);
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
    fn files_that_the_index_excluded_are_part_of_clean() {
        let hunt = v1::Hunt { index_excluded: 12_000, ..hunt() };
        let receipt = Receipt::from_hunt(&hunt).unwrap();
        let expected = "the sum adds up\n  not read: 12,000 clean files, excluded by the content index";
        assert!(text(&receipt).ends_with(expected), "{}", text(&receipt));
        assert_eq!(serde_json::to_value(receipt).unwrap()["index_excluded"], 12_000);
    }

    #[test]
    fn unchecked_files_and_results_of_an_earlier_release_are_named() {
        let check = v1::DatasetCheck { unchecked_files: 4_096, has_assumed_values: true, ..Default::default() };
        let hunt = v1::Hunt { dataset_check: Some(check), ..hunt() };
        let receipt = Receipt::from_hunt(&hunt).unwrap();
        let expected = "the sum adds up
  4,096 files not checked against the current datasets yet (dragnet corpus show programs)
  results of an earlier release may rest on other dataset values; to renew them: dragnet hunt rescan webshells --corpus \
programs";
        assert!(text(&receipt).ends_with(expected), "{}", text(&receipt));
        assert_eq!(serde_json::to_value(receipt).unwrap()["dataset_check"]["unchecked_files"], 4_096);
    }

    #[test]
    fn reads_are_shown_only_for_a_bucket() {
        assert!(!text(&Receipt::from_hunt(&hunt()).unwrap()).contains("bucket"));
        let hunt = v1::Hunt { bucket_requests: 12_400, bucket_bytes: 1 << 29, ..hunt() };
        let receipt = Receipt::from_hunt(&hunt).unwrap();
        let expected = format!("24 findings\n  bucket   12,400 requests, {} read\n", bytes(1 << 29));
        assert!(text(&receipt).contains(&expected), "{}", text(&receipt));
        let json = serde_json::to_value(receipt).unwrap();
        assert_eq!([&json["bucket_requests"], &json["bucket_bytes"]], [12_400, 1 << 29]);
    }

    #[test]
    fn unlisted_entries_follow_the_total() {
        let mut hunt = hunt();
        hunt.skipped = Some(v1::Skipped { unreadable: 1, symlinks: 2, ..v1::Skipped::default() });
        hunt.listing_error = "the folder is gone".to_owned();
        let receipt = Receipt::from_hunt(&hunt).unwrap();
        let expected = "\
 stored; the sum adds up
  not listed: 1 directory or file unreadable, 2 symbolic links (dragnet corpus show programs)
  listing failed: the folder is gone";
        assert!(text(&receipt).ends_with(expected), "{}", text(&receipt));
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
        let expected = "some rules failed on 2 files (slow: it took too long): dragnet receipt --exceptions";
        assert!(text(&receipt).ends_with(expected), "{}", text(&receipt));
        let object = serde_json::to_value(receipt).unwrap();
        assert_eq!(object["without_some_rules"]["rules"][0]["rule"], "slow");
    }

    #[test]
    fn receipt_says_how_to_open_archives() {
        let hunt = v1::Hunt { archives: None, ..hunt() };
        let expected = "adds up\n  archives  not opened; to open them: dragnet corpus set programs --archives";
        assert!(text(&Receipt::from_hunt(&hunt).unwrap()).ends_with(expected));
    }

    #[test]
    fn paused_hunt_is_told_to_resume_if_its_corpus_opens_archives() {
        let hunt = v1::Hunt { archives: None, state: v1::HuntState::Paused.into(), ..hunt() };
        let receipt = Receipt::from_hunt(&hunt).unwrap();
        let resume = format!("not opened; to open them: dragnet rules resume {}", receipt.ruleset);
        assert!(text_with_setting(&receipt, true).ends_with(&resume));
        assert!(text_with_setting(&receipt, false).ends_with("dragnet corpus set programs --archives"));
    }

    #[test]
    fn rescan_for_new_formats_is_shown_only_if_there_is_one() {
        assert!(!text(&Receipt::from_hunt(&hunt()).unwrap()).contains("rescan"));
        for (state, name, ending) in [
            (v1::FormatsRescan::Waiting, "waiting", "the hunt is active"),
            (v1::FormatsRescan::Running, "running", "at background priority"),
        ] {
            let hunt = v1::Hunt { formats_rescan: state.into(), ..hunt() };
            let receipt = Receipt::from_hunt(&hunt).unwrap();
            assert!(text(&receipt).ends_with(ending), "{}", text(&receipt));
            assert_eq!(serde_json::to_value(receipt).unwrap()["formats_rescan"], name);
        }
    }

    #[test]
    fn mismatched_total_is_flagged() {
        let mut hunt = hunt();
        hunt.stored_files += 1;
        let receipt = Receipt::from_hunt(&hunt).unwrap();
        assert!(!receipt.adds_up());
        assert!(text(&receipt).contains("DOES NOT ADD UP"));
    }
}
