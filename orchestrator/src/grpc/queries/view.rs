//! Describes a query with the progress and the gaps of its search.

use protocol::v1::{self, CoverageGapKind as Kind, RuleQueryState};
use scheduling::{QUERY_LIFETIME_MS, Query, Ruleset, RulesetState, State};
use types::{CorpusId, CorpusSelection, RuleSupport, RulesetId};

use crate::{
    grpc::{reports, views},
    metrics::WorkerFeature,
    node::Node,
};

/// Maximum number of rules that a gap names.
const MAX_NAMED_RULES: usize = 5;

/// Runs in O(segments with findings or without a result + exceptions).
pub(super) fn message(
    node: &Node,
    state: &State,
    (id, ruleset, query): (RulesetId, &Ruleset, &Query),
) -> v1::RuleQuery {
    let selected =
        state.corpora().filter(|(_, it)| it.key.tenant == ruleset.key.tenant && ruleset.corpora.contains(&it.key.name));
    let corpora: Vec<_> = selected.map(|(corpus, _)| corpus).collect();
    let mut search = v1::GetReportResponse::default();
    reports::add_searches(&mut search, node, state, &corpora, (id, ruleset));
    let query_state = if search.searching {
        RuleQueryState::Running
    } else if query.is_cancelled && ruleset.state != RulesetState::Active {
        RuleQueryState::Cancelled
    } else {
        RuleQueryState::Finished
    };
    let counts = v1::RuleQueryCounts { pending_files: search.pending_files, ..count(state, &corpora, (id, ruleset)) };
    let mut gaps = gaps(search, query_state);
    add_removed_corpora(&mut gaps, state, ruleset, &corpora);
    if query_state == RuleQueryState::Running {
        flag_outdated_workers(&mut gaps, node, state, id);
    }
    v1::RuleQuery {
        key: Some((&ruleset.key).into()),
        state: query_state.into(),
        version: Some(views::version_ref(ruleset.current())),
        engine: ruleset.current().engine.to_string(),
        conventions: ruleset.current().conventions.to_string(),
        rules: query.rules,
        corpora: match &ruleset.corpora {
            CorpusSelection::All => Vec::new(),
            CorpusSelection::Named(names) => names.iter().map(ToString::to_string).collect(),
        },
        created_at_ms: query.created_at.0,
        created_by: query.created_by.clone(),
        expires_at_ms: ruleset.expires_at().unwrap_or_else(|| node.replica.view.time().plus_ms(QUERY_LIFETIME_MS)).0,
        counts: Some(counts),
        gaps: Some(gaps),
    }
}

/// Sums all counts except `pending_files`.
fn count(state: &State, corpora: &[CorpusId], (id, ruleset): (RulesetId, &Ruleset)) -> v1::RuleQueryCounts {
    let mut counts = v1::RuleQueryCounts::default();
    for (corpus_id, corpus) in corpora.iter().filter_map(|corpus| Some((*corpus, state.corpus(*corpus)?))) {
        counts.files += corpus.files;
        counts.bytes = counts.bytes.saturating_add(corpus.bytes);
        let Some(coverage) = state.coverage(corpus_id, id) else { continue };
        // A hunt's totals leave out the results that await held rules or a retry, although their matches are listed.
        for (_, object) in coverage.findings() {
            counts.matched_files += u64::from(object.files);
            counts.matches += u64::from(object.findings);
        }
        for (_, hunt) in coverage.hunts() {
            counts.scanned_bytes = counts.scanned_bytes.saturating_add(hunt.scanned_bytes);
        }
        if let Some(hunt) = coverage.hunt(ruleset.current().number) {
            counts.excluded_files += hunt.index_excluded;
            counts.unscanned_files += hunt.outcomes.total() - hunt.outcomes.matched - hunt.outcomes.clean;
        }
    }
    counts
}

/// Converts the gaps of a report's search to those that a search for a pattern has in the same situation.
fn gaps(search: v1::GetReportResponse, state: RuleQueryState) -> v1::AnswerCoverage {
    let of_rules = search.rule_gaps.into_iter().filter_map(|v1::RulesGap { rules, gap }| {
        let gap = gap?;
        let more = if rules.len() > MAX_NAMED_RULES { " and others" } else { "" };
        let names = format!("{}{more}", rules[..rules.len().min(MAX_NAMED_RULES)].join(", "));
        let detail = if gap.detail.is_empty() { names } else { format!("{names}: {}", gap.detail) };
        Some(v1::CoverageGap { detail, ..gap })
    });
    let mut coverage = v1::AnswerCoverage::default();
    for gap in search.gaps.unwrap_or_default().gaps.into_iter().chain(of_rules) {
        let as_kind = |kind| v1::CoverageGap::new(kind, &gap.corpus, gap.count).with_detail(&gap.detail);
        let gap = match gap.kind() {
            Kind::LaterFiles if state == RuleQueryState::Cancelled => {
                as_kind(Kind::NotSearched).with_detail("the query was cancelled")
            }
            Kind::Pending | Kind::LaterFiles => as_kind(Kind::Unfinished),
            Kind::Unscanned => as_kind(Kind::PartlyRead),
            Kind::TooLarge => v1::CoverageGap { permanent: false, ..gap },
            _ => gap,
        };
        // The gaps of several rules count the same files.
        let is_equal = |known: &&mut v1::CoverageGap| known.kind == gap.kind && known.corpus == gap.corpus;
        match coverage.gaps.iter_mut().find(is_equal) {
            Some(known) if gap.kind() == Kind::RuleFailed => known.detail = format!("{}; {}", known.detail, gap.detail),
            Some(_) | None => coverage.add(gap),
        }
    }
    coverage
}

/// Gives the reason for the unsearched files of each corpus in which no worker can run the query's rules.
fn flag_outdated_workers(gaps: &mut v1::AnswerCoverage, node: &Node, state: &State, id: RulesetId) {
    for (corpus_id, corpus, _) in state.hunted_corpora(id) {
        let (feature, problem) = match state.needed_support(corpus_id, id) {
            RuleSupport::Libyara => continue,
            RuleSupport::YaraX => (WorkerFeature::YaraX, "to run YARA-X"),
            RuleSupport::Conventions => (WorkerFeature::Conventions, "for THOR's conventions"),
            RuleSupport::KnownBad => (WorkerFeature::DatasetValues, "for known_bad"),
        };
        let sessions = state.sessions().map(|(session, _)| session);
        if !node.metrics.sessions.all_lack(feature, sessions, &corpus.key.tenant) {
            continue;
        }
        let name = corpus.key.name.as_str();
        for gap in gaps.gaps.iter_mut().filter(|gap| gap.kind() == Kind::Unfinished && gap.corpus == name) {
            gap.set_kind(Kind::NotSearched);
            gap.detail = format!("the workers are too old {problem}; upgrade them");
        }
    }
}

/// Adds a gap if a corpus that the query names, or its last one, has been removed together with its matches.
fn add_removed_corpora(gaps: &mut v1::AnswerCoverage, state: &State, ruleset: &Ruleset, corpora: &[CorpusId]) {
    let removed = |name: &str| v1::CoverageGap::new(Kind::NotSearched, name, 0).with_detail("the corpus was removed");
    match &ruleset.corpora {
        CorpusSelection::All if corpora.is_empty() => gaps.add(removed("")),
        CorpusSelection::All => {}
        CorpusSelection::Named(names) => {
            let existing: Vec<_> = corpora.iter().filter_map(|id| state.corpus(*id)).map(|it| &it.key.name).collect();
            for name in names.iter().filter(|name| !existing.contains(name)) {
                gaps.add(removed(name.as_str()));
            }
        }
    }
}
