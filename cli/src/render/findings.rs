//! Formats findings as text, and as NDJSON that is compatible with `yr`.

use std::collections::BTreeMap;

use anyhow::Result;
use client::text::{quote_wide, severity, wide_text};
use findings::{Enrichment, Finding, LookupResult, Match, ndjson};
use serde::Serialize;
use types::{Severity, Timestamp};

use crate::render::{Align, Out, Styled, Table, Tone, count, escape_bytes, file_name, one_line, plural, utc};

/// Maximum number of bytes or wide characters shown per match. For a longer match, its length is shown too.
const MAX_MATCH_BYTES: usize = 60;

/// Maximum number of bytes shown per dataset value.
const MAX_VALUE_BYTES: usize = 80;

/// Formats one finding: a line with the rule, severity, file and dataset values, followed by its matches and the
/// rule's author.
///
/// `rule` is the rule's display name; see [`RuleSummary::name`].
pub fn format_finding(finding: &Finding, rule: &str, all_matches: bool) -> Styled {
    let mut text = Styled::from(format!("{}/{rule}  ", finding.ruleset));
    if let Some(severity) = severity_label(finding) {
        text.push(Styled::new(format!("[{severity}]"), Tone::of_severity(&severity)).then("  "));
    }
    text.push_str(&corpus::display_key(&finding.full_path()));
    if let Some(host) = &finding.host {
        text.push_str(&format!("  host {host}"));
    }
    for fact in &finding.enrichment {
        text.push_str("  ");
        text.push_str(&format_enrichment(fact));
    }
    let shown = if all_matches { finding.matches.len() } else { 1 };
    for found in finding.matches.iter().take(shown) {
        text.push_str("\n    ");
        text.push_str(&format_match(found));
    }
    let hidden = finding.matches.len().saturating_sub(shown);
    if hidden > 0 {
        text.push_str(&format!("  and {} more", count(hidden as u64)));
    }
    if finding.matches_truncated && all_matches {
        text.push_str("\n    more matches were not stored");
    }
    // The first line stays as it is, because scripts read the file's path from its end.
    if let Some(author) = finding.author() {
        text.push_str("\n    rule author: ");
        text.push_str(&one_line(&author));
    }
    text
}

fn format_match(found: &Match) -> String {
    let Match { pattern, offset, length, data, xor_key } = found;
    let longer = if *length > data.len().min(MAX_MATCH_BYTES) as u64 {
        format!(" ({} bytes)", count(*length))
    } else {
        String::new()
    };
    let plain = xor_key.filter(|key| *key > 0).map_or(String::new(), |key| {
        let plain: Vec<u8> = data.iter().map(|byte| byte ^ key).collect();
        format!("  xor {key:#04x}: {}", format_bytes(&plain))
    });
    format!("{offset:#010x}  {pattern}  {}{longer}{plain}", format_bytes(data))
}

fn format_bytes(data: &[u8]) -> String {
    wide_text(data).map_or_else(|| escape_bytes(data, MAX_MATCH_BYTES), |text| quote_wide(&text, MAX_MATCH_BYTES))
}

/// Formats a dataset value, such as `packages: coreutils 9.1-1`. Values are untrusted, so they are escaped.
fn format_enrichment(fact: &Enrichment) -> String {
    let source = if fact.is_from_candidate() { " (candidate)" } else { "" };
    format!("{}{source}: {}", fact.dataset, escape_bytes(fact.summary().as_bytes(), MAX_VALUE_BYTES))
}

/// Prints one JSON line per file or archive member in the format of `yr`. `rows` must be sorted by file and member.
pub fn print_ndjson(rows: &[Finding], out: &mut Out) -> Result<()> {
    print_ndjson_with(rows, out, |_| ())
}

/// Prints lines like [`print_ndjson`], with additional fields in each rule. `extra` returns those fields as a struct.
pub fn print_ndjson_with<T: Serialize>(rows: &[Finding], out: &mut Out, extra: impl Fn(&Finding) -> T) -> Result<()> {
    for file_rows in rows.chunk_by(|a, b| a.is_in_same_file(b) && a.member == b.member) {
        let Some(first) = file_rows.first() else { continue };
        let rows: Vec<_> = file_rows.iter().collect();
        let (path, path_hex) = file_name(&first.path);
        out.json(&ndjson::line_with(&path, path_hex, &rows, &extra))?;
    }
    Ok(())
}

/// Returns a finding's severity level, followed by the severity that its rule states if that is not a word for the
/// level, as in `high (75)`.
fn severity_label(finding: &Finding) -> Option<String> {
    if let Some(level) = finding.severity_override {
        // A rule that states no level has this one from its ruleset's default, or from an override.
        let origin = if findings::stated_severity_level(finding).is_some() { "overridden" } else { "assigned" };
        return Some(format!("{level} ({origin})"));
    }
    match (findings::severity_level(finding), severity(finding)) {
        (Some(level), Some(stated)) if findings::severity_of_word(&stated).is_none() => {
            Some(format!("{level} ({stated})"))
        }
        (level, stated) => stated.or_else(|| level.map(|level| level.to_string())),
    }
}

/// The number of matched files and archive members for each rule.
#[derive(Debug, Default)]
pub struct RuleSummary {
    /// Statistics for each rule. They are keyed by ruleset and rule name, then by namespace, because rules in different
    /// sources may share a name.
    rules: BTreeMap<(String, String), BTreeMap<String, RuleStats>>,
    /// Number of findings recorded while a dataset was unavailable, by dataset.
    unavailable_datasets: BTreeMap<String, u64>,
}

#[derive(Debug, Default)]
struct RuleStats {
    /// Number of stored files that matched the rule. An archive also counts if any of its members matched.
    files: u64,
    members: u64,
    findings: u64,
    /// Identifies the file of the most recently added finding, as `(corpus, segment, file index, path)`.
    last_file: Option<(String, u32, u32, Vec<u8>)>,
    /// The level and label of the highest severity among the rule's findings. Their severities can differ if the
    /// rule changed between versions, or if a size limit removed a finding's metadata.
    severity: Option<(Option<Severity>, String)>,
    /// The time of the earliest finding. `None` if any finding has no timestamp, because such a finding is probably the
    /// oldest.
    first_found: Option<Timestamp>,
    author: Option<String>,
}

impl RuleSummary {
    /// Adds a finding. All findings of one stored file must be added consecutively: first those in the file itself,
    /// then those in its archive members.
    pub fn add(&mut self, finding: &Finding) {
        let key = (finding.ruleset.clone(), finding.rule.clone());
        let stats = self.rules.entry(key).or_default().entry(finding.namespace.clone()).or_default();
        let file = Some((finding.corpus.clone(), finding.segment, finding.file, finding.path.clone()));
        stats.files += u64::from(finding.member.is_none() || stats.last_file != file);
        stats.last_file = file;
        stats.members += u64::from(finding.member.is_some());
        stats.findings += 1;
        stats.first_found =
            if stats.findings == 1 { finding.first_found } else { stats.first_found.min(finding.first_found) };
        let found = severity_label(finding).map(|label| (findings::severity_level(finding), label));
        stats.severity = stats.severity.take().max(found);
        if stats.author.is_none() {
            stats.author = finding.author();
        }
        for fact in &finding.enrichment {
            if let LookupResult::Unavailable(_) = fact.result {
                *self.unavailable_datasets.entry(fact.dataset.clone()).or_default() += 1;
            }
        }
    }

    /// Returns a rule's display name. If this summary has a rule of the same name in another namespace, the result is
    /// `namespace:rule`, as in YARA.
    pub fn name(&self, finding: &Finding) -> String {
        let namespaces = self.rules.get(&(finding.ruleset.clone(), finding.rule.clone()));
        let others = namespaces.is_some_and(|namespaces| namespaces.keys().any(|other| *other != finding.namespace));
        if others { format!("{}:{}", finding.namespace, finding.rule) } else { finding.rule.clone() }
    }

    pub fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    pub fn rules(&self) -> u64 {
        self.rules.values().map(|namespaces| namespaces.len() as u64).sum()
    }

    pub fn findings(&self) -> u64 {
        self.stats().map(|stats| stats.findings).sum()
    }

    fn stats(&self) -> impl Iterator<Item = &RuleStats> {
        self.rules.values().flat_map(BTreeMap::values)
    }

    /// Returns one note for each dataset that was unavailable. Without the note, a user could mistake a missing value
    /// for proof that the file is not in the dataset.
    pub fn dataset_notes(&self) -> impl Iterator<Item = String> {
        self.unavailable_datasets.iter().map(|(dataset, findings)| {
            format!("{} recorded while dataset {dataset} was unavailable", plural_were(*findings))
        })
    }

    pub fn table(&self) -> Styled {
        self.render(false)
    }

    /// Returns the table with the time of each rule's first finding.
    pub fn table_with_times(&self) -> Styled {
        self.render(true)
    }

    fn render(&self, with_times: bool) -> Styled {
        let (left, right) = (Align::Left, Align::Right);
        let with_members = self.stats().any(|stats| stats.members > 0);
        let mut columns = vec![("ruleset", left), ("rule", left), ("severity", left), ("files", right)];
        columns.extend(with_members.then_some(("archive members", right)));
        columns.extend(with_times.then_some(("first found", left)));
        let with_authors = self.stats().any(|stats| stats.author.is_some());
        if with_authors {
            columns.push(("author", left));
        }
        let mut table = Table::new(&columns);
        let or_dash = |cell: Option<String>| cell.unwrap_or_else(|| "-".to_owned());
        for ((ruleset, rule), namespaces) in &self.rules {
            for (namespace, RuleStats { files, members, severity, first_found, author, .. }) in namespaces {
                let rule = if namespaces.len() > 1 { format!("{namespace}:{rule}") } else { rule.clone() };
                let mut cells =
                    vec![ruleset.clone(), rule, or_dash(severity.clone().map(|(_, label)| label)), count(*files)];
                cells.extend(with_members.then(|| count(*members)));
                cells.extend(with_times.then(|| or_dash(first_found.map(|time| utc(time.0)))));
                if with_authors {
                    cells.push(or_dash(author.as_deref().map(one_line)));
                }
                table.cells(&cells);
            }
        }
        Styled::from("\n").then(table)
    }
}

fn plural_were(findings: u64) -> String {
    format!("{} {}", plural(findings, "finding"), if findings == 1 { "was" } else { "were" })
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use types::{Digest, Member};

    pub(crate) fn finding() -> Finding {
        let found = |offset, data: &[u8]| Match {
            pattern: "$a".to_owned(),
            offset,
            length: data.len() as u64,
            data: data.to_vec(),
            xor_key: None,
        };
        Finding {
            tenant: "default".to_owned(),
            ruleset: "web".to_owned(),
            version: 1,
            corpus: "incoming".to_owned(),
            segment: 0,
            file: 0,
            key: b"x\xff".to_vec(),
            path: b"/in/x\xff".to_vec(),
            size: 9,
            sha256: Digest::of(b""),
            member: None,
            namespace: "php".to_owned(),
            id_namespace: None,
            rule: "eval".to_owned(),
            tags: Vec::new(),
            metadata: r#"[["date","2026"],["severity","high"]]"#.to_owned(),
            unit: Digest::of(b"u"),
            engine: "libyara".to_owned(),
            engine_version: "4.5.5".to_owned(),
            matches: vec![found(31, b"eval(\x1b"), found(64, b"x")],
            matches_truncated: false,
            found_in: 1,
            first_found: None,
            enrichment: Vec::new(),
            severity_override: None,
            host: None,
            lifecycle: None,
            gone_reason: None,
        }
    }

    fn in_member(file: u32, path: &[&str]) -> Finding {
        let path = path.iter().map(|&name| name.to_owned()).collect();
        Finding { file, member: Some(Member::new(path, 1, Digest::of(b"m"))), ..finding() }
    }

    #[test]
    fn member_names_follow_the_file_and_are_escaped() {
        let text = format_finding(&in_member(0, &["b.tar", "c\n\x1b[2J\u{202e}.exe"]), "eval", false);
        let expected = r"web/eval  [high]  /in/x\xff!/b.tar!/c\x0a\x1b[2J\xe2\x80\xae.exe";
        assert_eq!(text.lines().next(), Some(expected));
    }

    #[test]
    fn author_follows_the_matches_and_ends_the_table() {
        let finding = Finding { metadata: r#"[["author","Ada\n\u001b[2J"]]"#.to_owned(), ..finding() };
        let text = format_finding(&finding, "eval", false);
        assert_eq!(text.lines().skip(2).collect::<Vec<_>>(), [r"    rule author: Ada\n\x1b[2J"]);
        let mut summary = RuleSummary::default();
        summary.add(&finding);
        assert!(summary.table().trim_end().ends_with(r"1  Ada\n\x1b[2J"), "{}", summary.table());
    }

    #[test]
    fn wide_matches_are_shown_as_text() {
        let line = |data: &[u8], xor_key| {
            format_match(&Match { pattern: "$a".to_owned(), offset: 2, length: 6, data: data.to_vec(), xor_key })
        };
        assert_eq!(line(b"c\0m\0d\0", None), r#"0x00000002  $a  wide "cmd""#);
        assert_eq!(line(b"C M D ", Some(0x20)), r#"0x00000002  $a  C M D   xor 0x20: wide "cmd""#);
    }

    #[test]
    fn an_archive_counts_as_one_file() {
        let mut summary = RuleSummary::default();
        for finding in [finding(), in_member(0, &["a"]), in_member(0, &["b"]), in_member(1, &["a"])] {
            summary.add(&finding);
        }
        assert_eq!(summary.findings(), 4);
        let rows: Vec<_> =
            summary.table().lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        assert_eq!(rows, ["RULESET RULE SEVERITY FILES ARCHIVE MEMBERS", "web eval high 2 3"]);
    }

    #[test]
    fn finding_shows_rule_file_offset_and_bytes() {
        assert_eq!(
            format_finding(&finding(), "eval", false),
            "web/eval  [high]  /in/x\\xff\n    0x0000001f  $a  eval(\\x1b  and 1 more"
        );
        assert!(format_finding(&finding(), "eval", true).ends_with("\n    0x00000040  $a  x"));
        let mut xored = finding();
        xored.matches[0].xor_key = Some(0);
        xored.matches[1].xor_key = Some(0x5a);
        let text = format_finding(&xored, "eval", true);
        assert!(text.ends_with("eval(\\x1b\n    0x00000040  $a  x  xor 0x5a: \\\""), "{text}");
    }

    #[test]
    fn override_replaces_the_stated_severity() {
        let finding = Finding { severity_override: Some(Severity::Low), ..finding() };
        assert_eq!(severity_label(&finding).as_deref(), Some("low (overridden)"));
    }

    #[test]
    fn dataset_values_follow_the_file_name() {
        let fact = |dataset: &str, result| Enrichment {
            dataset: dataset.to_owned(),
            version: "1".to_owned(),
            result,
            source: String::new(),
        };
        let enrichment = vec![
            fact("packages", LookupResult::Found(br#"{"package":"php","version":"8.2"}"#.to_vec())),
            fact("senders", LookupResult::Found(b"\x1b[2J".to_vec())),
            Enrichment { source: "current".to_owned(), ..fact("domains", LookupResult::Missing) },
            fact("mailboxes", LookupResult::Unavailable("away".to_owned())),
        ];
        let finding = Finding { enrichment, ..finding() };
        let first = format_finding(&finding, "eval", false).lines().next().unwrap().to_owned();
        assert_eq!(
            first,
            "web/eval  [high]  /in/x\\xff  packages: php 8.2  senders: \\x1b[2J  domains: -  mailboxes: unavailable"
        );
        let mut summary = RuleSummary::default();
        summary.add(&finding);
        let notes: Vec<_> = summary.dataset_notes().collect();
        assert_eq!(notes, ["1 finding was recorded while dataset mailboxes was unavailable"]);
        let live = Enrichment { source: "candidate".to_owned(), ..fact("domains", LookupResult::Missing) };
        assert_eq!(format_enrichment(&live), "domains (candidate): -");
    }

    #[test]
    fn rules_are_counted_by_file() {
        let mut summary = RuleSummary::default();
        summary.add(&finding());
        summary.add(&finding());
        assert_eq!((summary.rules(), summary.findings()), (1, 2));
        assert!(summary.table().contains("eval  high"), "{}", summary.table());
    }

    #[test]
    fn same_named_rules_are_qualified_by_namespace() {
        let finding_in = |namespace: &str, severity: &str| Finding {
            namespace: namespace.to_owned(),
            metadata: format!(r#"[["severity",{severity}]]"#),
            ..finding()
        };
        let mut summary = RuleSummary::default();
        summary.add(&finding_in("a/x", r#""low""#));
        assert_eq!(summary.name(&finding_in("a/x", "1")), "eval");
        summary.add(&finding_in("b/x", r#""critical""#));
        assert_eq!((summary.rules(), summary.findings()), (2, 2));
        let rows: Vec<_> =
            summary.table().lines().skip(2).map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        assert_eq!(rows, ["web a/x:eval low 1", "web b/x:eval critical 1"]);
        assert_eq!(summary.name(&finding_in("b/x", "1")), "b/x:eval");
    }

    #[test]
    fn table_shows_earliest_time_unless_one_is_unknown() {
        let mut summary = RuleSummary::default();
        for millis in [61_000, 2_000, 90_000] {
            summary.add(&Finding { first_found: Some(Timestamp(millis)), ..finding() });
        }
        assert!(
            summary.table_with_times().trim_end().ends_with("3  1970-01-01 00:00:02Z"),
            "{}",
            summary.table_with_times()
        );
        summary.add(&finding());
        assert!(summary.table_with_times().trim_end().ends_with("4  -"), "{}", summary.table_with_times());
    }

    #[test]
    fn table_shows_highest_severity() {
        let highest = |severities: &[&str]| {
            let mut summary = RuleSummary::default();
            for severity in severities {
                summary.add(&Finding { metadata: format!(r#"[["severity",{severity}]]"#), ..finding() });
            }
            let table = summary.table();
            table.lines().last().unwrap().split("  ").filter(|cell| !cell.is_empty()).nth(2).unwrap().trim().to_owned()
        };
        assert_eq!(highest(&[r#""low""#, r#""Critical""#, r#""high""#]), "Critical");
        assert_eq!(highest(&["39", "75", r#""medium""#]), "high (75)");
        assert_eq!(highest(&[r#""odd""#, r#""info""#]), "info");
        let mut summary = RuleSummary::default();
        summary.add(&Finding { metadata: "[]".to_owned(), ..finding() });
        summary.add(&finding());
        assert!(summary.table().contains("high"), "a finding without metadata must not hide the severity");
    }
}
