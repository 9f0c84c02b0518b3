//! Explains why findings may be incomplete: pending or unchecked files, and listings that failed or have not finished.

use std::collections::BTreeMap;

use protocol::v1;
use types::Name;

use crate::{
    datasets::DatasetCheck,
    names::{has_name, key_name},
    text::plural,
};

/// Returns the hunts that match the filters, but omits retired and superseded hunts, because they have no pending work.
pub fn relevant_hunts(hunts: Vec<v1::Hunt>, ruleset: Option<&Name>, corpus: Option<&Name>) -> Vec<v1::Hunt> {
    let wanted = |key: Option<&v1::Key>, wanted: Option<&Name>| wanted.is_none_or(|name| has_name(key, name.as_str()));
    let is_active = |state| !matches!(state, v1::HuntState::Retired | v1::HuntState::Superseded);
    let relevant = hunts.into_iter().filter(|hunt| {
        is_active(hunt.state()) && wanted(hunt.ruleset.as_ref(), ruleset) && wanted(hunt.corpus.as_ref(), corpus)
    });
    relevant.collect()
}

/// Returns whether a hunt is of one of `rulesets` and in one of `corpora`. An empty list selects all.
pub fn is_selected(hunt: &v1::Hunt, rulesets: &[String], corpora: &[String]) -> bool {
    let allows = |names: &[String], key| names.is_empty() || names.iter().any(|name| has_name(key, name));
    allows(rulesets, hunt.ruleset.as_ref()) && allows(corpora, hunt.corpus.as_ref())
}

/// Describes a corpus whose listing is due and has not advanced.
pub fn overdue_listing(corpus: &str) -> String {
    format!("the listing of corpus {corpus} is overdue, so new files may be missing")
}

/// Describes a number of files whose rescans are backed off.
pub fn changing_files(files: u64) -> String {
    format!("{} not rescanned yet", plural(files, "frequently changing file"))
}

/// Returns the reasons why findings may be incomplete. Empty if every file has a result.
pub fn reasons(hunts: &[v1::Hunt]) -> Vec<String> {
    let mut reasons = Vec::new();
    let with_pending: Vec<_> = hunts.iter().filter(|hunt| hunt.pending_files > 0).collect();
    let pending = with_pending.iter().map(|hunt| hunt.pending_files).sum();
    match with_pending.len() {
        0 => {}
        1 => reasons.push(format!("{} pending", plural(pending, "file"))),
        // A file may be pending in several hunts.
        with_pending => reasons.push(format!("{} pending, summed over {with_pending} hunts", plural(pending, "file"))),
    }
    reasons.extend(hunts.iter().filter_map(crate::reads::describe_hold));
    if let Some(missing) = hunts.iter().map(|hunt| hunt.missing_files).max().filter(|missing| *missing > 0) {
        reasons.push(format!("{} missing and not confirmed gone", plural(missing, "file")));
    }
    let corpora: BTreeMap<&str, &v1::Hunt> = hunts.iter().map(|hunt| (key_name(hunt.corpus.as_ref()), hunt)).collect();
    for (corpus, hunt) in corpora {
        if hunt.no_rules && hunts.iter().all(|other| other.no_rules || other.corpus != hunt.corpus) {
            reasons.push(format!("in corpus {corpus}, {}", types::Cause::NO_RULES_TEXT));
        }
        let changing = hunts.iter().filter(|other| other.corpus == hunt.corpus).map(|other| other.changing_files).max();
        if let Some(files) = changing.filter(|files| *files > 0) {
            reasons.push(format!("{} in corpus {corpus}", changing_files(files)));
        }
        let checks = hunts.iter().filter(|other| other.corpus == hunt.corpus).map(DatasetCheck::from_hunt);
        let worst = checks.max_by_key(|check| (check.unchecked_files, check.delay.is_some()));
        if let Some(unchecked) = worst.and_then(|check| check.describe()) {
            reasons.push(format!("in corpus {corpus}, {unchecked}"));
        }
        if !hunt.listing_error.is_empty() {
            reasons.push(format!("listing corpus {corpus} failed: {}", hunt.listing_error));
        } else if hunts.iter().any(|other| other.listing_overdue_since_ms.is_some() && other.corpus == hunt.corpus) {
            reasons.push(overdue_listing(corpus));
        } else if !hunt.listed_once {
            reasons.push(format!("corpus {corpus} is being listed for the first time"));
        }
    }
    reasons
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hunt(corpus: &str, pending_files: u64) -> v1::Hunt {
        let corpus = Some(v1::Key { tenant: "default".to_owned(), name: corpus.to_owned() });
        v1::Hunt { corpus, pending_files, listed_once: true, ..v1::Hunt::default() }
    }

    #[test]
    fn reports_pending_files_and_listing_problems() {
        assert!(reasons(&[hunt("a", 0)]).is_empty());
        assert_eq!(reasons(&[hunt("a", 0), hunt("b", 1)]), ["1 file pending"]);
        assert_eq!(reasons(&[hunt("a", 3), hunt("b", 4)]), ["7 files pending, summed over 2 hunts"]);
        let failing = v1::Hunt { listing_error: "it is gone".to_owned(), ..hunt("a", 0) };
        let fresh = v1::Hunt { listed_once: false, ..hunt("b", 0) };
        let expected = ["listing corpus a failed: it is gone", "corpus b is being listed for the first time"];
        assert_eq!(reasons(&[failing, fresh]), expected);
        let changing = v1::Hunt { changing_files: 2, ..hunt("a", 0) };
        let expected = ["2 frequently changing files not rescanned yet in corpus a"];
        assert_eq!(reasons(&[changing.clone(), changing, hunt("a", 0)]), expected);
    }

    #[test]
    fn unchecked_files_are_reported_once_for_each_corpus() {
        let unchecked = |unchecked_files| v1::Hunt {
            dataset_check: Some(v1::DatasetCheck { unchecked_files, ..Default::default() }),
            ..hunt("a", 0)
        };
        let expected = ["in corpus a, 5 files not checked against the current datasets yet"];
        assert_eq!(reasons(&[unchecked(2), unchecked(5), hunt("a", 0)]), expected);
    }

    #[test]
    fn retired_hunts_are_ignored() {
        let retired = v1::Hunt { state: v1::HuntState::Retired.into(), ..hunt("a", 5) };
        let (a, b) = ("a".parse().unwrap(), "b".parse().unwrap());
        assert!(relevant_hunts(vec![retired], None, None).is_empty());
        assert_eq!(relevant_hunts(vec![hunt("a", 5)], None, Some(&a)).len(), 1);
        assert!(relevant_hunts(vec![hunt("a", 5)], None, Some(&b)).is_empty());
    }
}
