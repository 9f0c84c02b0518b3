//! Tests the status of hosts, and the findings objects that a host needs.

use types::{Severity, Timestamp};

use super::*;

/// Returns a survey of the corpus `fleet`, in which each host has one segment with these scanned, pending and unscanned
/// files.
fn survey(hosts: &[(&str, [u32; 3])], gaps: &[v1::CoverageGap], only: Option<&str>) -> Survey {
    let corpus = |name: &str, has_pattern| v1::HostCorpus {
        name: name.to_owned(),
        has_pattern,
        is_hunted: true,
        next_ordinal: 9,
    };
    let counts = (0..).zip(hosts).map(|(segment, &(host, [scanned, pending, unscanned]))| v1::HostFileCounts {
        corpus: "fleet".to_owned(),
        segment,
        host: host.into(),
        scanned,
        pending,
        unscanned,
        ..Default::default()
    });
    let mut survey = Survey { host: only.map(str::to_owned), ..Survey::default() };
    let (corpora, gaps) =
        (vec![corpus("fleet", true), corpus("mail", false)], v1::AnswerCoverage { gaps: gaps.to_vec(), skipped: None });
    survey
        .add(v1::ListHostsResponse { corpora, gaps: Some(gaps), counts: counts.collect(), ..Default::default() })
        .unwrap();
    survey
}

#[test]
fn hosts_are_listed_by_urgency() {
    let scanned = [2, 0, 0];
    let hosts = [("", scanned), ("clean", scanned), ("closed", scanned), ("locked", [1, 0, 1]), ("new", [1, 3, 0])];
    let mut findings = FindingsByHost::default();
    for (host, is_open, level, at) in [
        ("closed", false, Severity::High, 1),
        ("deleted", false, Severity::High, 1),
        ("low", true, Severity::Low, 5),
        ("low", false, Severity::Critical, 3),
        ("wiped", true, Severity::High, 1),
    ] {
        findings.hosts.entry(host.to_owned()).or_default().add(is_open, Some(level), Some(Timestamp(at)));
    }
    let list = survey(&hosts, &[], None).list(&findings, "", 100);
    let rows = list.items.iter().map(|it| format!("{}: {} ({})", it.name, it.status.text(), it.reasons.join("; ")));
    let expected = [
        "wiped: open findings (no existing file has this host)",
        "low: open findings (no existing file has this host)",
        "locked: incomplete (1 file not fully scanned)",
        "new: incomplete (3 files pending)",
        "deleted: unknown (no existing file has this host)",
        "closed: no open findings ()",
        "clean: clean ()",
    ];
    assert_eq!(rows.collect::<Vec<_>>(), expected);
    let low =
        HostFindings { total: 2, open: 1, severity_level: Some(Severity::Low), first_matched: Some(Timestamp(3)) };
    assert_eq!((list.items[1].findings, list.files_without_host), (low, 2));
    assert_eq!(list.corpora_without_pattern, ["mail"]);
    let some = survey(&hosts, &[], None).list(&findings, "CL", 1);
    assert_eq!((some.total, some.items.len(), some.items[0].name.as_str()), (2, 1, "closed"));
}

#[test]
fn scanned_host_is_not_clean_while_files_or_findings_may_be_missing() {
    let status = |gaps: &[v1::CoverageGap], missing: &[&str]| {
        let findings =
            FindingsByHost { missing: missing.iter().map(ToString::to_string).collect(), ..Default::default() };
        survey(&[("ws", [1, 0, 0])], gaps, Some("ws")).detail(&findings).host.status
    };
    for (kind, corpus, expected) in [
        (CoverageGapKind::ListingFailed, "other", HostStatus::Incomplete),
        (CoverageGapKind::Unlisted, "fleet", HostStatus::Incomplete),
        (CoverageGapKind::UnreadableEntries, "fleet", HostStatus::Incomplete),
        (CoverageGapKind::ArchivesOff, "fleet", HostStatus::Incomplete),
        (CoverageGapKind::ArchivesOff, "other", HostStatus::Clean),
        (CoverageGapKind::Symlinks, "fleet", HostStatus::Clean),
    ] {
        assert_eq!(status(&[v1::CoverageGap::new(kind, corpus, 1)], &[]), expected, "{kind:?} in {corpus}");
    }
    assert_eq!(status(&[], &["2 findings not indexed yet"]), HostStatus::Incomplete);
    assert_eq!(survey(&[], &[], Some("typo")).detail(&FindingsByHost::default()).host.status, HostStatus::Unknown);
}

#[test]
fn host_is_not_clean_if_a_rule_may_have_failed_on_its_files() {
    let mut survey = survey(&[("ok", [1, 0, 0])], &[], None);
    let failed = v1::HostFileCounts { host: "ws".into(), scanned: 1, has_rule_failures: true, ..Default::default() };
    survey.add(v1::ListHostsResponse { counts: vec![failed], ..Default::default() }).unwrap();
    let hosts = survey.list(&FindingsByHost::default(), "", 100).items;
    let rows: Vec<_> = hosts.iter().map(|host| (host.name.as_str(), host.status)).collect();
    assert_eq!(rows, [("ws", HostStatus::Incomplete), ("ok", HostStatus::Clean)]);
}

#[test]
fn one_host_needs_its_own_objects_and_those_that_the_survey_does_not_cover() {
    let object = |corpus: &str, ordinal, gone: &[u32]| v1::FindingsObject {
        corpus: Some(v1::Key { tenant: String::new(), name: corpus.to_owned() }),
        segment: Some(v1::Segment { ordinal, ..Default::default() }),
        gone: gone.to_vec(),
        ..Default::default()
    };
    let objects = [
        object("fleet", 0, &[]),
        object("fleet", 1, &[]),
        object("fleet", 1, &[4]),
        object("fleet", 9, &[]),
        object("mail", 0, &[]),
    ];
    let needed = |gaps: &[v1::CoverageGap]| {
        let survey = survey(&[("ws", [1, 0, 0])], gaps, Some("ws"));
        objects.each_ref().map(|object| survey.may_concern(object))
    };
    assert_eq!(needed(&[]), [true, false, true, true, false]);
    assert_eq!(
        needed(&[v1::CoverageGap::new(CoverageGapKind::NotSearched, "fleet", 1)]),
        [true, true, true, true, false]
    );
}

#[test]
fn only_a_strong_hit_makes_a_host_affected() {
    let scanned = [1, 0, 0];
    let mut survey =
        survey(&[("cleared", scanned), ("maybe", scanned), ("new", [0, 1, 0]), ("ws", scanned)], &[], None);
    let hits = [("", "strong"), ("cleared", "dismissed"), ("maybe", "possible"), ("wiped", "strong"), ("ws", "strong")];
    let hits = hits.map(|(host, grade)| v1::ReportHit {
        grade: grade.to_owned(),
        place: Some(v1::FilePlace { host: host.to_owned(), ..Default::default() }),
        ..Default::default()
    });
    let report = v1::ReportHits { title: "Moth".to_owned(), hits: hits.into(), is_current: true, ..Default::default() };
    survey.add_hits(RecordedHits::new(vec![report]));
    let list = survey.list(&FindingsByHost::default(), "", 100);
    let rows: Vec<_> = list.items.iter().map(|it| (it.name.as_str(), it.is_affected(), it.status.text())).collect();
    let expected = [
        ("wiped", true, "unknown"),
        ("ws", true, "no open findings"),
        ("new", false, "incomplete"),
        ("cleared", false, "clean"),
        ("maybe", false, "clean"),
    ];
    assert_eq!(rows, expected);
    assert_eq!(list.report_notes, [""; 0]);
}

#[test]
fn host_is_not_clean_while_its_hits_may_be_missing() {
    let stale = |corpus: &str, looked_up: u32, findings: u32| {
        let [looked_up, findings] = [looked_up, findings].map(|end| vec![v1::RecordedRange { start: 0, end }]);
        let corpora = vec![v1::RecordedCorpus { name: corpus.to_owned(), looked_up, findings }];
        RecordedHits::new(vec![v1::ReportHits { corpora, ..Default::default() }])
    };
    for (hits, expected) in [
        (stale("mail", 1, 1), "new old"),
        (stale("fleet", 1, 9), "old"),
        (stale("fleet", 9, 1), "old"),
        (RecordedHits::new(vec![v1::ReportHits::default()]), ""),
        (RecordedHits::new(vec![v1::ReportHits { is_current: true, omitted: 1, ..Default::default() }]), ""),
        (RecordedHits::failed(&Error::Interrupted { source: None }), ""),
    ] {
        let mut survey = survey(&[("old", [1, 0, 0]), ("new", [1, 0, 0])], &[], None);
        survey.add_hits(hits);
        let list = survey.list(&FindingsByHost::default(), "", 100);
        let clean = list.items.iter().filter(|host| host.status == HostStatus::Clean);
        assert_eq!(clean.map(|host| host.name.as_str()).collect::<Vec<_>>().join(" "), expected);
        assert_eq!(list.report_notes.len(), 1);
    }
}

#[test]
fn preview_uses_only_the_levels_that_decide_the_host() {
    let keys = ["cases/", "notes", "ws/", "cases/dc/", "ws/a", "cases/dc/b/"].map(Vec::<u8>::from).into();
    let listed = v1::PreviewHostsResponse { keys, is_truncated: true };
    for (pattern, hosts, unmatched, truncated) in [
        ("{host}", "cases ws", "notes", false),
        ("cases/{host}\n{host}", "dc ws", "notes", false),
        ("{host}.zip", "", "cases/ notes ws/", false),
        ("*/*/*/{host}", "", "notes ws/a", true),
    ] {
        let preview = HostPreview::new(&listed, Some(&pattern.parse().unwrap()), &corpus::GlobFilter::default());
        let names: Vec<_> = preview.hosts.iter().map(|host| host.name.as_str()).collect();
        assert_eq!([names.join(" "), preview.unmatched.join(" ")], [hosts, unmatched], "{pattern}");
        assert_eq!(preview.truncated, truncated, "{pattern}");
    }
}

#[test]
fn unsupported_files_make_a_host_incomplete_only_if_they_would_make_a_report_unknown() {
    for (cause, weighed_files, is_decisive, expected) in [
        ("unsupported", 1, false, HostStatus::NoOpenFindings),
        ("unsupported", 1, true, HostStatus::Incomplete),
        ("unsupported", 0, false, HostStatus::Incomplete),
        ("encrypted", 1, false, HostStatus::Incomplete),
    ] {
        let causes = vec![cause.to_owned()];
        let counts = v1::HostFileCounts { host: "ws".into(), scanned: 1, unscanned: 1, causes, ..Default::default() };
        let skipped = v1::SkippedEvidence { files: weighed_files, is_decisive, ..Default::default() };
        let skipped = vec![v1::HostSkipped { host: "ws".into(), skipped: Some(skipped) }];
        let mut survey = survey(&[], &[], Some("ws"));
        survey.add(v1::ListHostsResponse { counts: vec![counts], skipped, ..Default::default() }).unwrap();
        let host = survey.detail(&FindingsByHost::default()).host;
        assert_eq!((host.status, host.skipped.decisive), (expected, is_decisive), "{cause}");
    }
}
