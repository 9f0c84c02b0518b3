//! Tests how places, and paths without a place, become an answer.

use protocol::v1;
use types::lifecycle::EndReason;

use super::{FileAnswer, FileResult, combine::Explained, path::absence};
use crate::{coverage::GapKind, look_up::FilePlace};

/// Returns the answer for places that are written as a verdict, with `dismissed`, `deleted` or `excluded` after it.
fn answer(places: &[&str], unexplained: Option<&str>) -> FileAnswer {
    let parse = |text: &&str| {
        let mut place = FilePlace::try_from(v1::FilePlace::default()).unwrap();
        place.gone_reason =
            [EndReason::Deleted, EndReason::Excluded].into_iter().find(|end| text.ends_with(end.as_str()));
        place.gone = place.gone_reason.is_some();
        let verdict = text.split(' ').next().unwrap().to_owned();
        let total_findings = (verdict == "matched" || text.contains("dismissed")).into();
        (place, v1::ExplainedPlace { verdict, total_findings, ..Default::default() })
    };
    let parsed: Vec<_> = places.iter().map(parse).collect();
    let explained: Vec<_> = parsed.iter().map(|(place, results)| Explained { place, results }).collect();
    FileAnswer::of_places(&explained, unexplained.map(str::to_owned))
}

#[test]
fn first_result_that_applies_wins() {
    for (places, expected) in [
        (&["clean", "pending", "incomplete", "matched"][..], FileResult::Matched),
        (&["clean", "pending", "incomplete"], FileResult::Incomplete),
        (&["clean dismissed", "pending"], FileResult::Pending),
        (&["clean", "clean dismissed"], FileResult::Dismissed),
        (&["clean", "incomplete deleted"], FileResult::Clean),
        (&["clean", "matched deleted"], FileResult::Matched),
        (&["clean deleted"], FileResult::Clean),
        (&["clean excluded"], FileResult::Excluded),
        (&["matched excluded"], FileResult::Matched),
        (&["from_a_later_release"], FileResult::Pending),
    ] {
        assert_eq!(answer(places, None).result, expected, "{places:?}");
    }
}

#[test]
fn file_with_unexplained_places_is_never_clean() {
    for places in [&[][..], &["clean"], &["clean dismissed"], &["clean excluded"]] {
        assert_eq!(answer(places, Some("no worker")).result, FileResult::Unknown, "{places:?}");
    }
    assert_eq!(answer(&["matched"], Some("no worker")).result, FileResult::Matched);

    let mut unknown = FileAnswer::without_places("no worker is connected");
    unknown.include_match("loader", None);
    assert_eq!((unknown.result, unknown.reason.as_str()), (FileResult::Matched, "rule loader matched"));
}

#[test]
fn path_without_a_place_takes_only_its_own_corpus_gaps() {
    let facts = v1::ExplainedPath { corpus: "www".to_owned(), path: b"/www/a".to_vec(), ..Default::default() };
    let result = |facts: &v1::ExplainedPath, kind, corpus| {
        let gaps = v1::AnswerCoverage { gaps: vec![v1::CoverageGap::new(kind, corpus, 1)], skipped: None };
        absence(facts, &gaps.into()).result
    };
    assert_eq!(result(&facts, GapKind::ListingFailed, "www"), FileResult::Pending);
    assert_eq!(result(&facts, GapKind::ListingFailed, "mail"), FileResult::Unknown);
    assert_eq!(result(&facts, GapKind::UnreadableEntries, "www"), FileResult::Unknown);
    let unnamed = v1::ExplainedPath { has_unnamed_entries: true, ..facts };
    assert_eq!(result(&unnamed, GapKind::UnreadableEntries, "www"), FileResult::Incomplete);
}

#[test]
fn kept_finding_is_listed_once_and_does_not_change_the_result() {
    let finding = |id| v1::ExplainedFinding { id: vec![id], is_blocking: true, ..Default::default() };
    let existing = FilePlace::try_from(v1::FilePlace::default()).unwrap();
    let touched = FilePlace { gone: true, ..existing.clone() };
    let results = v1::ExplainedPlace { verdict: "clean".to_owned(), kept: vec![finding(1)], ..Default::default() };
    let places = [&touched, &existing].map(|place| Explained { place, results: &results });
    let answer = FileAnswer::of_places(&places, None);
    assert_eq!(answer.result, FileResult::Clean);
    assert_eq!(answer.reason, "no rule matched; work is still open on 1 earlier finding");
    assert_eq!((answer.total_findings, answer.findings[0].kept, answer.findings[0].gone), (1, true, false));
}

#[test]
fn exclusion_speaks_of_a_path() {
    let exclusion = "the corpus's patterns exclude the key".to_owned();
    let facts = v1::ExplainedPath { corpus: "share".to_owned(), exclusion, ..Default::default() };
    let answer = absence(&facts, &v1::AnswerCoverage::default().into());
    assert_eq!(answer.reason, "corpus share never scans this path: the corpus's patterns exclude the path");
}
