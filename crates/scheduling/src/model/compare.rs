//! Compares the state with the reference model: every stored row and every derived number.

use std::{
    cmp::Ordering,
    collections::BTreeMap,
    fmt::{Debug, Display},
    sync::Arc,
};

use types::{RuleFailures, SegmentOrdinal, lifecycle::AlertPlan};

use super::{
    Model,
    alerts::history_rows,
    cells::CellRows,
    datasets::{DatasetRows, ValuesRow},
    discovery::DiscoveryRow,
    expiry::expiry_rows,
    indexes::{IndexRows, identity_rows},
    predecessors::PredecessorRows,
};
use crate::{HuntView, OutboxEntry, State, Work};

/// Maximum length of the actual and expected values in a reported difference. Each value is truncated so that several
/// differences fit in one message.
const MAX_VALUE_CHARS: usize = 300;

#[derive(Default)]
struct Differences(Vec<String>);

impl Differences {
    fn compare<T: PartialEq + Debug>(&mut self, what: impl Display, state: &T, model: &T) {
        if state != model {
            self.report(&what, state, model);
        }
    }

    fn report(&mut self, what: &dyn Display, state: &dyn Debug, model: &dyn Debug) {
        let truncate = |value: &dyn Debug| format!("{value:?}").chars().take(MAX_VALUE_CHARS).collect::<String>();
        self.0.push(format!("{what}: {} instead of {}", truncate(state), truncate(model)));
    }

    /// Compares two sequences of keyed rows.
    fn compare_all<K: Ord + Debug, T: PartialEq + Debug>(
        &mut self,
        what: &str,
        state: impl Iterator<Item = (K, T)>,
        model: impl Iterator<Item = (K, T)>,
    ) {
        let mut rows = Vec::new();
        state.for_each(|row| rows.push(row));
        let in_state = rows.len();
        model.for_each(|row| rows.push(row));
        if rows[..in_state] == rows[in_state..] {
            return;
        }
        for (row, partner) in pair_rows(in_state, rows.len(), &|a, b| rows[a].0.cmp(&rows[b].0)) {
            let (key, value) = (&rows[row].0, Some(&rows[row].1));
            let partner = partner.map(|partner| &rows[partner].1);
            let (actual, expected) = if row < in_state { (value, partner) } else { (None, value) };
            self.compare(format_args!("{what} {key:?}"), &actual, &expected);
        }
    }
}

/// Pairs each of the first `split` rows with a later row that has the same key. Other rows have no partner.
///
/// This works on indices, because a map or a sort for each type of row is slow to compile.
fn pair_rows(split: usize, len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<(usize, Option<usize>)> {
    let mut rows: Vec<usize> = (0..len).collect();
    rows.sort_by(|&a, &b| compare(a, b));
    let (mut rows, mut pairs) = (rows.into_iter().peekable(), Vec::new());
    while let Some(row) = rows.next() {
        pairs.push((row, rows.next_if(|&next| row < split && next >= split && compare(row, next).is_eq())));
    }
    pairs
}

impl Model {
    /// Describes every difference between `state` and the model. Ignores priorities, the names of failed rules and the
    /// audit log.
    ///
    /// Takes one pass over all rows per ruleset.
    pub fn differences(&self, state: &State) -> Vec<String> {
        let mut differences = Differences::default();
        differences.compare("time", &state.now(), &self.now);
        self.compare_corpora(state, &mut differences);
        let gone_times = state
            .corpora()
            .flat_map(|(id, it)| it.gone_times.iter().map(move |(segment, file, at)| ((id, segment, file), at)));
        differences.compare_all("time of gone file", gone_times, self.gone_times.iter().map(|(key, at)| (*key, *at)));
        self.compare_compaction(state, &mut differences);
        self.compare_discovery(state, &mut differences);
        self.compare_rulesets(state, &mut differences);
        self.compare_results(state, &mut differences);
        self.compare_leases(state, &mut differences);
        self.compare_tenancies(state, &mut differences);
        self.compare_triage(state, &mut differences);
        self.compare_alerts(state, &mut differences);
        let policies = state.tenants().into_iter().filter_map(|tenant| Some((tenant, state.policy(tenant)?)));
        differences.compare_all("policy", policies, self.policies.iter());
        let facts = state.access().facts().map(|fact| (fact.key(), fact));
        differences.compare_all("access fact", facts, self.access.facts.iter().map(|(key, row)| (key.clone(), row)));
        differences.compare("import of revocations", &state.access().is_imported(), &self.access.is_imported);
        differences.compare_all("end of hunt", state.ended(), self.ended.iter().map(|(hunt, at)| (*hunt, *at)));
        let key = |hunt: &HuntView| (hunt.corpus_id, hunt.ruleset_id, hunt.version.number);
        let without_names = |hunt: HuntView| HuntView {
            rule_failures: RuleFailures { files: hunt.rule_failures.files, ..RuleFailures::default() },
            ..hunt
        };
        let hunts = state.hunts().map(|hunt| (key(&hunt), without_names(hunt)));
        differences.compare_all("hunt", hunts, self.hunt_views().map(|hunt| (key(&hunt), hunt)));
        differences.compare("backlog", &state.backlog(), &self.backlog());
        for (tenant, share) in &self.shares {
            differences.compare(format_args!("share of {tenant}"), &state.share(tenant), share);
        }
        differences.0
    }

    fn compare_tenancies(&self, state: &State, differences: &mut Differences) {
        let CellRows { site, tenancies, manifests, chunks, lease_offset, held } = CellRows::from_state(state);
        differences.compare("held tenants", &held, &self.cell.held);
        differences.compare("site", &site, &self.cell.site);
        differences.compare("lease offset", &lease_offset, &self.cell.lease_offset);
        differences.compare_all("tenancy", tenancies.iter(), self.cell.tenancies.iter());
        differences.compare_all("staged manifest", manifests.iter(), self.cell.manifests.iter());
        differences.compare_all("staged chunk", chunks.iter(), self.cell.chunks.iter());
        let prefixes = state.tenants().into_iter().filter_map(|it| Some((it, state.allowed_prefixes(it)?)));
        let rows = self.prefixes.iter().map(|(tenant, prefixes)| (tenant, prefixes.as_slice()));
        differences.compare_all("allowed prefixes", prefixes, rows);
        let outside = state.corpora().map(|(id, _)| (id, state.is_outside_prefixes(id)));
        differences.compare_all("outside prefixes", outside, self.corpora.keys().map(|id| (*id, self.is_outside(*id))));
    }

    fn compare_triage(&self, state: &State, differences: &mut Differences) {
        let tables = || state.tenants().into_iter().filter_map(|tenant| Some((tenant, state.triage(tenant)?)));
        let headers = tables().map(|(tenant, it)| (tenant, (it.started_at(), it.revision(), it.oldest_revision())));
        let rows = self.triage.tenants.iter().map(|(tenant, rows)| (tenant, rows.header()));
        differences.compare_all("triage", headers, rows);
        for (tenant, triage) in tables() {
            differences.compare(format_args!("counts in the triage of {tenant}"), &triage.check(), &Ok(()));
            let findings = triage.rows().map(|(finding, revision, decision)| (finding, (revision, decision)));
            let rows = self.triage.tenants.get(tenant).into_iter().flat_map(|rows| &rows.findings);
            let rows = rows.map(|(finding, (revision, decision))| (*finding, (*revision, &**decision)));
            differences.compare_all("triage of finding", findings, rows);
            let rows = self.triage.tenants.get(tenant).into_iter().flat_map(|rows| &rows.history);
            differences.compare_all("triage history", triage.history_rows(), rows.map(|(key, it)| (*key, &**it)));
            let pins = triage.pins().flat_map(|(pin, findings)| findings.iter().map(move |finding| (finding, pin)));
            let rows = self.triage.tenants.get(tenant).into_iter().flat_map(|rows| &rows.pins);
            differences.compare_all("pin of finding", pins, rows);
            let rows = self.triage.tenants.get(tenant).into_iter().flat_map(|rows| &rows.removed_patterns);
            differences.compare_all("host pattern of removed corpus", triage.removed_patterns().iter(), rows);
        }
        differences.compare("life cycle", &state.has_lifecycle(), &self.triage.has_lifecycle);
        let chains = state.tenants().into_iter().filter_map(|tenant| Some((tenant, state.chains(tenant)?)));
        differences.compare_all("chains", chains, self.triage.chains.iter());
        differences.compare_all(
            "ended findings",
            super::effects::effects_rows(state).iter(),
            self.triage.effects.iter(),
        );
        let of_tenant = |tenant| state.tokens(tenant).map(move |(digest, token)| ((tenant, digest), token));
        let rows = self.triage.tokens.iter().map(|((tenant, digest), token)| ((tenant, digest), token));
        differences.compare_all("token", state.tenants().into_iter().flat_map(of_tenant), rows);
    }

    fn compare_alerts(&self, state: &State, differences: &mut Differences) {
        // The model does not track the carried files in the plan of a replay or a deployed query.
        let modelled = |entry: &OutboxEntry| {
            let plan = entry.plan.as_deref().map(|plan| AlertPlan { carried: Vec::new(), ..plan.clone() });
            let plan = plan.filter(|plan| *plan != AlertPlan::default()).map(Arc::new);
            (entry.sequence, OutboxEntry { plan, ..entry.clone() })
        };
        for lane in crate::Lane::ALL {
            let outboxes = || state.all_alerts().map(|(tenant, alerts)| (tenant, alerts.outbox_of(lane)));
            let ends = outboxes().map(|(tenant, it)| (tenant, (it.end().sequence, it.weight())));
            let rows = self.alerts.tenants.iter().map(|(tenant, rows)| (tenant, &rows.lanes[lane as usize]));
            let rows = rows.map(|(tenant, rows)| (tenant, (rows.next, rows.weight)));
            differences.compare_all("end and weight of the outbox of", ends, rows);
            for (tenant, outbox) in outboxes() {
                let Some(rows) = self.alerts.tenants.get(tenant) else { continue };
                let triage = rows.lanes[lane as usize].triage.iter().map(|(sequence, entry)| (*sequence, entry));
                differences.compare_all("triage entry", outbox.triage_entries(), triage);
                let rows = rows.lanes[lane as usize].entries.iter().map(modelled);
                differences.compare_all("outbox entry", outbox.entries().map(modelled), rows);
            }
        }
        for (tenant, alerts) in state.all_alerts() {
            let Some(rows) = self.alerts.tenants.get(tenant) else { continue };
            differences.compare_all("destination", alerts.destinations(), rows.destinations.iter());
        }
        let history: BTreeMap<_, _> = history_rows(state).collect();
        differences.compare_all("alert history", history.iter(), self.alerts.history.iter());
        differences.compare_all("feed", state.feeds(), self.alerts.feeds.iter().map(|(key, it)| (key.clone(), it)));
    }

    fn compare_corpora(&self, state: &State, differences: &mut Differences) {
        let corpora = state.corpora().map(|(id, corpus)| {
            let listing = &corpus.listing;
            let times = (corpus.created_at, listing.due_at, listing.last_done_at);
            let listed = (listing.lease, listing.skipped, listing.failed, listing.last_error.clone(), &listing.mounts);
            (
                id,
                (corpus.key.clone(), corpus.spec.clone(), times, listed, corpus.files, corpus.bytes, corpus.gone_files),
            )
        });
        let rows = self.corpora.iter().map(|(id, row)| {
            let times = (row.created_at, row.due_at, row.last_done_at);
            let listed = (self.listing_lease(*id), row.skipped, row.failed, row.last_error.clone(), &row.mounts);
            let gone = self.gone_files(*id);
            (*id, (row.key.clone(), row.spec.clone(), times, listed, self.files(*id), self.bytes(*id), gone))
        });
        differences.compare_all("corpus", corpora, rows);
        let formats = state.corpora().map(|(id, corpus)| (id, corpus.archive_formats));
        let rows = self.corpora.iter().map(|(id, row)| (*id, row.archive_formats));
        differences.compare_all("archive formats of corpus", formats, rows);
        let gaps = state.corpora().map(|(id, corpus)| (id, super::gaps::GapRows::of(&corpus.gaps)));
        differences.compare_all("gaps of corpus", gaps, self.corpora.iter().map(|(id, row)| (*id, row.gaps.clone())));
        let releases = state.corpora().map(|(id, corpus)| (id, Vec::from_iter(corpus.verdicts.releases().keys())));
        let rows = self.corpora.iter().map(|(id, row)| (*id, Vec::from_iter(&row.releases)));
        differences.compare_all("releases of corpus", releases, rows);
        let datasets: BTreeMap<_, _> = state.corpora().map(|(id, _)| (id, DatasetRows::of(state, id))).collect();
        let rows = self.corpora.iter().map(|(id, row)| (id, &row.datasets));
        differences.compare_all("datasets of corpus", datasets.iter(), rows);
        differences.compare_all("approval", state.approvals(), self.approvals.iter());
        let clearances = state.corpora().map(|(id, _)| (id, state.clearance(id).cloned()));
        differences.compare_all("clearance", clearances, self.corpora.keys().map(|id| (*id, self.clearance(*id))));
        for (id, corpus) in state.corpora() {
            differences.compare(format_args!("id of {:?}", corpus.key), &state.corpus_id(&corpus.key), &Some(id));
            let is_same = corpus.segments().eq(self.segments_of(id));
            differences.compare(format_args!("segments of corpus {id:?} equal the appended ones"), &is_same, &true);
            let gone = corpus.gone().flat_map(|(segment, files)| files.iter().map(move |file| (segment, file)));
            let rows = self.gone.iter().filter(|(corpus, ..)| *corpus == id);
            let is_same = gone.eq(rows.map(|(_, segment, file)| (*segment, file.0)));
            differences.compare(
                format_args!("files gone from corpus {id:?} equal the files that were reported"),
                &is_same,
                &true,
            );
        }
    }

    fn compare_compaction(&self, state: &State, differences: &mut Differences) {
        let corpora = state.corpora().map(|(id, corpus)| {
            let status = &corpus.compaction;
            (id, (corpus.next_ordinal(), status.lease, status.merges, &status.last_error))
        });
        let rows = self.corpora.iter();
        let rows = rows.map(|(id, row)| (*id, (row.next_ordinal, self.merge_lease(*id), row.merges, &row.merge_error)));
        differences.compare_all("compaction of corpus", corpora, rows);
        let backoffs = state.corpora().flat_map(|(id, corpus)| {
            corpus.compaction.backoffs.iter().map(move |(segment, it)| ((id, *segment), (it.failures, it.until)))
        });
        differences.compare_all("merge backoff", backoffs, self.merge_backoffs.iter().map(|(key, row)| (*key, *row)));
        let expiry =
            state.corpora().flat_map(|(id, it)| expiry_rows(it).map(move |(segment, row)| ((id, segment), row)));
        let expiry: BTreeMap<_, _> = expiry.collect();
        differences.compare_all("expiry", expiry.iter(), self.expiry.iter());
    }

    fn compare_discovery(&self, state: &State, differences: &mut Differences) {
        for (id, corpus) in state.corpora() {
            let (Some(row), discovery) = (self.corpora.get(&id), &corpus.discovery) else { continue };
            differences.compare(format_args!("discovery of {id:?}"), &DiscoveryRow::of(discovery), &row.discovery);
            differences.compare(format_args!("indexes of {id:?}"), &IndexRows::of(corpus), &row.index);
            differences.compare(format_args!("identities of {id:?}"), &identity_rows(corpus), &row.identities);
            differences.compare(
                format_args!("predecessors of {id:?}"),
                &PredecessorRows::of(corpus),
                &row.predecessors,
            );
            let pending = row.discovery.ranges.values().filter(|range| range.pending).count();
            differences.compare(format_args!("pending ranges of {id:?}"), &(discovery.pending as usize), &pending);
            let look_up = self.leases_in(id).find(|(_, work)| matches!(work, Work::LookUp { .. })).map(|it| it.0);
            differences.compare(format_args!("look-up of {id:?}"), &discovery.look_up, &look_up);
            let jobs = discovery.jobs.iter().map(|(lease, job)| {
                (*lease, (job.through, job.appended.iter().map(SegmentOrdinal).collect::<Vec<_>>()))
            });
            let rows = self.leases_in(id).filter(|(_, work)| matches!(work, Work::ListRange { .. }));
            let rows =
                rows.map(|(lease, _)| (lease, (self.leases[&lease].through, self.leases[&lease].appended.clone())));
            differences.compare_all("range listing", jobs, rows);
        }
    }

    fn compare_rulesets(&self, state: &State, differences: &mut Differences) {
        let rulesets = state.rulesets().map(|(id, it)| (id, (it.key.clone(), it.state, it.corpora.clone())));
        let rows = self.rulesets.iter().map(|(id, row)| (*id, (row.key.clone(), row.state, row.corpora.clone())));
        differences.compare_all("ruleset", rulesets, rows);
        let queries = state.rulesets().map(|(id, it)| (id, (&it.query, &it.quiet_deployment)));
        let rows = self.rulesets.iter().map(|(id, row)| (*id, (&row.query, &row.quiet_deployment)));
        differences.compare_all("query", queries, rows);
        let quiet = state.rulesets().map(|(id, ruleset)| (id, &ruleset.quiet_versions));
        let rows = self.rulesets.iter().map(|(id, row)| (*id, &row.quiet_versions));
        differences.compare_all("quiet versions", quiet, rows);
        let reports = state.rulesets().map(|(id, it)| (id, it.report.clone()));
        differences.compare_all("report", reports, self.rulesets.iter().map(|(id, row)| (*id, row.report.clone())));
        for (id, ruleset) in state.rulesets() {
            differences.compare(format_args!("id of {:?}", ruleset.key), &state.ruleset_id(&ruleset.key), &Some(id));
        }
        let versions = state.rulesets().flat_map(|(id, ruleset)| {
            ruleset
                .versions
                .iter()
                .map(move |version| ((id, version.number), (version.clone(), ruleset.disabled_rules(version.number))))
        });
        let rows = self.versions.iter().map(|(key, row)| (*key, (row.version.clone(), row.disabled.clone())));
        differences.compare_all("version", versions, rows);
    }

    fn compare_results(&self, state: &State, differences: &mut Differences) {
        for corpus in self.corpora.keys().copied() {
            for ruleset in self.rulesets.keys().copied() {
                let coverage = state.coverage(corpus, ruleset);
                differences.compare(
                    format_args!("ruleset {ruleset:?} has hunted in corpus {corpus:?}"),
                    &coverage.is_some(),
                    &self.has_hunted(corpus, ruleset),
                );
                let Some(coverage) = coverage else { continue };
                differences.compare(
                    format_args!("ruleset {ruleset:?} opens archives in corpus {corpus:?}"),
                    &Some(&coverage.opens_archives()),
                    &self.opens_archives.get(&(corpus, ruleset)),
                );
                for (segment, _) in self.segments_of(corpus) {
                    let key = (corpus, ruleset, segment);
                    let found = self.findings_object(key);
                    let result = self.result_row(key);
                    let reasons = result.map(|row| &row.done.reasons).filter(|reasons| !reasons.is_empty());
                    differences.compare(format_args!("reasons {key:?}"), &coverage.reasons_of(segment), &reasons);
                    let archives = result.and_then(|row| row.done.archives.as_ref()).filter(|it| !it.is_empty());
                    differences.compare(
                        format_args!("archives {key:?}"),
                        &(coverage.archives_of(segment), coverage.archive_rescan_of(segment)),
                        &(archives, result.and_then(|row| row.archive_rescan.as_ref())),
                    );
                    differences.compare(
                        format_args!("freshness, abandonment and excluded files {key:?}"),
                        &(
                            coverage.is_fresh(segment),
                            coverage.abandon_reason(segment).is_some(),
                            coverage.index_excluded_of(segment),
                        ),
                        &(
                            self.is_fresh(key),
                            result.is_some_and(|row| row.is_abandoned),
                            result.map_or(0, |row| row.done.index_excluded),
                        ),
                    );
                    differences.compare(
                        format_args!("lack of withheld rules {key:?}"),
                        &coverage.lacks_rules(segment),
                        &result.is_some_and(|row| row.lacks_rules),
                    );
                    differences.compare(
                        format_args!("dataset values {key:?}"),
                        &ValuesRow::of(coverage, segment),
                        &self.values_row(key),
                    );
                    differences.compare(
                        format_args!("outdated {key:?}"),
                        &coverage.outdated().contains(segment.0),
                        &self.outdated.contains(&key),
                    );
                    differences.compare(
                        format_args!("partly scanned files {key:?}"),
                        &coverage.partly_scanned_of(segment).collect::<Vec<_>>(),
                        &result.map(|row| row.done.partly_scanned.clone()).unwrap_or_default(),
                    );
                    differences.compare(
                        format_args!("packed programs {key:?}"),
                        &coverage.packed_of(segment).collect::<std::collections::BTreeMap<_, _>>(),
                        &result.map(|row| row.done.packed.clone()).unwrap_or_default(),
                    );
                    differences.compare(
                        format_args!("version of findings {key:?}"),
                        &coverage.findings_version(segment),
                        &self.findings_version(key),
                    );
                    let excepted: Vec<_> = result.map(|row| row.done.excepted.clone()).unwrap_or_default();
                    let actual = (
                        coverage.done_version(segment),
                        coverage.findings_of(segment).copied(),
                        coverage.excepted_of(segment).collect::<Vec<_>>(),
                    );
                    let expected_value = (result.map(|row| row.version), found, excepted);
                    differences.compare(format_args!("scan result {key:?}"), &actual, &expected_value);
                }
            }
        }
        let attempts = state.corpora().flat_map(|(corpus, _)| {
            state.coverage_of(corpus).flat_map(move |(ruleset, coverage)| {
                coverage.attempts().map(move |(segment, attempts)| ((corpus, ruleset, segment), attempts))
            })
        });
        let rows = self.attempts.iter().map(|(key, row)| (*key, row.clone()));
        differences.compare_all("attempts", attempts, rows);
    }

    fn compare_leases(&self, state: &State, differences: &mut Differences) {
        let leases = state.leases().map(|(id, it)| (id, (it.session, it.work.clone(), it.attempt, it.granted_at)));
        let rows =
            self.leases.iter().map(|(id, row)| (*id, (row.session, row.work.clone(), row.attempt, row.granted_at)));
        differences.compare_all("lease", leases, rows);
        let sessions = state
            .sessions()
            .map(|(id, it)| (id, (it.worker.clone(), it.opened_at, it.leases.iter().copied().collect::<Vec<_>>())));
        let rows = self.sessions.iter().map(|(id, row)| {
            let leases = self.leases.iter().filter(|(_, lease)| lease.session == *id).map(|(lease, _)| *lease);
            (*id, (row.worker.clone(), row.opened_at, leases.collect::<Vec<_>>()))
        });
        differences.compare_all("session", sessions, rows);
    }
}

#[cfg(test)]
mod tests {
    use super::Differences;

    #[test]
    fn reports_changed_missing_and_extra_rows_in_any_order() {
        let mut differences = Differences::default();
        let (state, model) = ([(4, 'd'), (1, 'a'), (2, 'x')], [(1, 'a'), (2, 'b'), (3, 'c')]);
        differences.compare_all("row", state.into_iter(), model.into_iter());
        let expected = [
            "row 2: Some('x') instead of Some('b')",
            "row 3: None instead of Some('c')",
            "row 4: Some('d') instead of None",
        ];
        assert_eq!(differences.0, expected);
    }
}
