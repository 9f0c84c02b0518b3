//! Derives the hosts and dismissals of recorded hits, and selects the hits that a request asks for.

use std::collections::{BTreeMap, BTreeSet};

use corpus::display_key;
use protocol::v1;
use types::{
    Name, SuppressionId, SuppressionTarget, Timestamp,
    report::{Grade, StoredIndicator},
};

use crate::{
    grpc::hosts::PathHosts,
    records::{Backlog, Place, Record, Subject},
};

/// Maximum size of the hits in one message.
const BATCH_BYTES: usize = 2 << 20;

pub(super) struct Selection {
    /// The best grade of all hits.
    pub(super) grade: Option<Grade>,
    pub(super) affected_hosts: u64,
    /// The selected hits, best and earliest first.
    pub(super) batches: Vec<Vec<v1::ReportHit>>,
}

impl Selection {
    pub(super) fn new(
        subject: Subject<'_>,
        record: &Record,
        backlog: &Backlog,
        request: &v1::ReadReportHitsRequest,
        now: Timestamp,
    ) -> Self {
        let (hosts, dismissals) =
            (PathHosts::new(subject.state, &subject.ruleset.key.tenant), Dismissals::new(subject, now));
        let indicators: BTreeMap<u32, StoredIndicator> =
            record.indicators.iter().map(|(id, json)| (*id, serde_json::from_str(json).unwrap_or_default())).collect();
        let (mut grades, mut affected, mut selected) = (BTreeSet::new(), BTreeSet::<String>::new(), Vec::new());
        for backlog in &backlog.corpora {
            let Some(corpus) = subject.state.corpus(backlog.id) else { continue };
            for ((place, id), hit) in record.part(corpus).into_iter().flat_map(|part| &part.hits) {
                let Some(indicator) = indicators.get(id) else { continue };
                let grade = if dismissals.cover(indicator, place) { Grade::Dismissed } else { hit.grade };
                let host = hosts.of(corpus.key.name.as_str(), &place.path);
                if is_wanted(request, indicator, place, &host) {
                    let mut message = hit.to_wire(place, corpus, backlog.has_expired(corpus, hit));
                    hosts.add_to_places(corpus, message.place.as_mut_slice());
                    (message.indicator, message.grade) = (*id, grade.name().to_owned());
                    if request.report.is_empty() {
                        (message.name, message.label) = (indicator.name().to_owned(), indicator.label.clone());
                    }
                    let bytes = place.memory() + host.len() + message.name.len() + message.label.len();
                    selected.push(((grade, hit.first_seen_ms.unwrap_or(u64::MAX), hit.kind), bytes, message));
                }
                grades.insert(grade);
                affected.extend((grade == Grade::Strong && !host.is_empty()).then_some(host));
            }
        }
        selected.sort_by_cached_key(|(rank, ..)| *rank);
        if request.per_host {
            let mut seen = BTreeSet::new();
            selected.retain(|(.., hit)| seen.insert(hit.place.as_ref().map(|place| place.host.clone())));
        }
        let batches = into_batches(selected.into_iter().map(|(_, bytes, hit)| (bytes, hit)));
        Self { grade: grades.first().copied(), affected_hosts: affected.len() as u64, batches }
    }
}

fn is_wanted(request: &v1::ReadReportHitsRequest, indicator: &StoredIndicator, place: &Place, host: &str) -> bool {
    let mut hashes = place.sha256.iter().chain(&place.file_sha256);
    !request.without_hits
        && (!request.per_host || !host.is_empty())
        && (request.host.is_empty() || request.host == host)
        && (request.sha256.is_empty() || hashes.any(|hash| request.sha256 == hash.as_bytes().as_slice()))
        && (request.value.is_empty() || request.value.eq_ignore_ascii_case(indicator.name()))
}

fn into_batches(hits: impl Iterator<Item = (usize, v1::ReportHit)>) -> Vec<Vec<v1::ReportHit>> {
    let (mut batches, mut used) = (Vec::<Vec<_>>::new(), 0);
    for (bytes, hit) in hits {
        used += bytes;
        match batches.last_mut().filter(|_| used <= BATCH_BYTES) {
            Some(batch) => batch.push(hit),
            None => {
                batches.push(vec![hit]);
                used = bytes;
            }
        }
    }
    batches
}

/// The unexpired suppressions of one report.
struct Dismissals<'s> {
    report: &'s Name,
    ids: BTreeSet<SuppressionId>,
}

impl<'s> Dismissals<'s> {
    fn new(subject: Subject<'s>, now: Timestamp) -> Self {
        let key = &subject.ruleset.key;
        let all = subject.state.policy(&key.tenant).into_iter().flat_map(|policy| &policy.suppressions);
        let own = all.filter(|(_, it)| {
            !it.is_expired(now)
                && matches!(&it.target, SuppressionTarget::Rule { ruleset: Some(name), .. } if *name == key.name)
        });
        Self { report: &key.name, ids: own.map(|(id, _)| *id).collect() }
    }

    fn cover(&self, indicator: &StoredIndicator, place: &Place) -> bool {
        if self.ids.is_empty() {
            return false;
        }
        let path = display_key(&place.path);
        let member: Vec<_> = place.member.iter().map(|name| display_key(name.as_bytes())).collect();
        self.ids.contains(&indicator.dismissal(self.report, None).id())
            || indicator.is_dismissed_at(self.report, (path.as_str(), member.as_slice()), |id| self.ids.contains(&id))
    }
}
