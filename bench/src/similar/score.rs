//! Scores the files that a method lists for a query.

#![expect(clippy::cast_precision_loss, reason = "counts stay far below 2^53")]

use std::collections::{BTreeMap, BTreeSet};

use super::families::{Hashes, Kind, Query};

/// The result of one query.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Score {
    pub(super) kind: Kind,
    /// Number of the two other versions that were listed.
    pub(super) versions_found: usize,
    /// Number of listed files of other projects. Other programs of the query's project share code with it, so they
    /// count neither way.
    pub(super) false_matches: usize,
}

impl Score {
    /// Scores the `listed` files, given the projects that ship each content.
    pub(super) fn new(query: &Query, listed: &Hashes, projects: &BTreeMap<String, BTreeSet<String>>) -> Self {
        let is_of_project = |sha256: &str| projects.get(sha256).is_some_and(|names| names.contains(&query.project));
        Self {
            kind: query.kind,
            versions_found: query.other_versions.iter().filter(|sha256| listed.contains(*sha256)).count(),
            false_matches: listed.iter().filter(|sha256| !is_of_project(sha256)).count(),
        }
    }
}

/// The results of several queries.
#[derive(Debug, PartialEq)]
pub(super) struct Summary {
    pub(super) queries: usize,
    /// Percentage of the other versions that were listed.
    pub(super) recall: f64,
    /// Percentage of the queries that have a false match.
    pub(super) with_false_match: f64,
}

impl Summary {
    /// Sums the scores of one kind, or of all kinds. Returns `None` if there are no such scores.
    pub(super) fn new(scores: &[Score], kind: Option<Kind>) -> Option<Self> {
        let scores: Vec<&Score> = scores.iter().filter(|score| kind.is_none_or(|kind| kind == score.kind)).collect();
        let queries = scores.len();
        if queries == 0 {
            return None;
        }
        let found: usize = scores.iter().map(|score| score.versions_found).sum();
        let wrong = scores.iter().filter(|score| score.false_matches > 0).count();
        Some(Self { queries, recall: percent(found, 2 * queries), with_false_match: percent(wrong, queries) })
    }
}

pub(super) fn percent(part: usize, whole: usize) -> f64 {
    100.0 * part as f64 / whole as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn score(listed: &[&str]) -> Score {
        let query = Query {
            sha256: "middle".to_owned(),
            family: "ours/program".to_owned(),
            project: "ours".to_owned(),
            kind: Kind::C,
            other_versions: ["old".to_owned(), "new".to_owned()],
        };
        let mut projects: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for sha256 in ["old", "middle", "new", "sibling", "vendored"] {
            projects.entry(sha256.to_owned()).or_default().insert("ours".to_owned());
        }
        for sha256 in ["vendored", "unrelated"] {
            projects.entry(sha256.to_owned()).or_default().insert("theirs".to_owned());
        }
        let listed: Hashes = listed.iter().map(|sha256| (*sha256).to_owned()).collect();
        Score::new(&query, &listed, &projects)
    }

    #[test]
    fn only_files_of_other_projects_are_false_matches() {
        let listed = ["middle", "new", "sibling", "vendored", "unrelated"];
        assert_eq!(score(&listed), Score { kind: Kind::C, versions_found: 1, false_matches: 1 });
    }

    #[test]
    fn empty_answer_finds_nothing() {
        assert_eq!(score(&[]), Score { kind: Kind::C, versions_found: 0, false_matches: 0 });
    }

    #[test]
    fn summary_counts_versions_and_queries_of_a_kind() {
        let scores = [
            Score { kind: Kind::C, versions_found: 2, false_matches: 7 },
            Score { kind: Kind::C, versions_found: 1, false_matches: 0 },
            Score { kind: Kind::Pe, versions_found: 0, false_matches: 0 },
            Score { kind: Kind::Pe, versions_found: 1, false_matches: 0 },
        ];
        assert_eq!(Summary::new(&scores, None), Some(Summary { queries: 4, recall: 50.0, with_false_match: 25.0 }));
        let of_c = Summary { queries: 2, recall: 75.0, with_false_match: 50.0 };
        assert_eq!(Summary::new(&scores, Some(Kind::C)), Some(of_c));
        assert_eq!(Summary::new(&scores, Some(Kind::Script)), None);
    }
}
