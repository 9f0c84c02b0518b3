//! Derives the hosts and dismissals of recorded hits, and selects the hits that a request asks for.
//!
//! A selection only refers to the hits in the record, which all calls share. Messages are built as they are sent.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use corpus::display_key;
use protocol::v1;
use scheduling::Corpus;
use types::{
    Name, SuppressionId, SuppressionTarget, Timestamp,
    report::{Grade, StoredIndicator},
};

use crate::{
    grpc::hosts::PathHosts,
    records::{Backlog, Hit, Place, Record, Subject},
};

/// Size of the hits after which a message ends.
const BATCH_BYTES: usize = 256 << 10;
/// Memory for the batches that are being built, queued and encoded.
const STREAM_BYTES: usize = 3 * BATCH_BYTES;
/// Memory for a parsed indicator, apart from its text.
const INDICATOR_BYTES: usize = 512;

/// The hits of one record.
pub(super) struct Hits<'a> {
    subject: Subject<'a>,
    record: &'a Record,
    backlog: &'a Backlog,
    hosts: PathHosts,
    dismissals: Dismissals<'a>,
    indicators: BTreeMap<u32, StoredIndicator>,
}

/// A hit, with its grade after dismissals.
pub(super) struct Graded<'a> {
    /// The position of its corpus in the backlog.
    corpus: usize,
    key: &'a (Place, u32),
    hit: &'a Hit,
    grade: Grade,
}

/// Estimates the memory for reading a record. The selection is sorted with a buffer of its own size.
pub(super) fn memory(subject: Subject<'_>, record: &Record, request: &v1::ReadReportHitsRequest) -> usize {
    let indicators: usize = record.indicators.values().map(|json| INDICATOR_BYTES + json.len()).sum();
    let parts = subject.corpora().into_iter().filter_map(|(_, corpus)| record.part(corpus));
    let hits: usize = if request.without_hits { 0 } else { parts.map(|part| part.hits.len()).sum() };
    STREAM_BYTES + indicators + 2 * size_of::<Graded<'_>>() * hits
}

impl<'a> Hits<'a> {
    pub(super) fn new(subject: Subject<'a>, record: &'a Record, backlog: &'a Backlog, now: Timestamp) -> Self {
        let parse = |(id, json): (&u32, &String)| (*id, serde_json::from_str(json).unwrap_or_default());
        Self {
            subject,
            record,
            backlog,
            hosts: PathHosts::new(subject.state, &subject.ruleset.key.tenant),
            dismissals: Dismissals::new(subject, now),
            indicators: record.indicators.iter().map(parse).collect(),
        }
    }

    /// Returns the best grade of all hits, and the number of hosts with a strong hit.
    pub(super) fn summarize(&self) -> (Option<Grade>, u64) {
        let mut grades = BTreeSet::new();
        let mut affected = HashSet::new();
        for graded in self.all() {
            grades.insert(graded.grade);
            if graded.grade == Grade::Strong {
                affected.insert(self.host_of(&graded));
            }
        }
        affected.remove("");
        (grades.first().copied(), affected.len() as u64)
    }

    /// Returns the requested hits, best and earliest first.
    pub(super) fn select(&self, request: &v1::ReadReportHitsRequest) -> Vec<Graded<'a>> {
        let mut selected: Vec<_> = self.all().filter(|graded| self.is_wanted(request, graded)).collect();
        selected.sort_by_key(|Graded { grade, hit, .. }| (*grade, hit.first_seen_ms.unwrap_or(u64::MAX), hit.kind));
        if request.per_host {
            let mut seen = HashSet::new();
            selected.retain(|graded| seen.insert(self.host_of(graded)));
        }
        selected
    }

    /// Converts the next hits of a selection. Returns none at its end.
    pub(super) fn next_batch(
        &self,
        selected: &mut std::vec::IntoIter<Graded<'a>>,
        with_names: bool,
    ) -> Vec<v1::ReportHit> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && let Some(Graded { corpus: position, key: (place, id), hit, grade }) = selected.next()
        {
            let Some(corpus) = self.corpus(position) else { continue };
            let mut message = hit.to_wire(place, corpus, self.backlog.corpora[position].has_expired(corpus, hit));
            self.hosts.add_to_places(corpus, message.place.as_mut_slice());
            (message.indicator, message.grade) = (*id, grade.name().to_owned());
            if with_names {
                let indicator = &self.indicators[id];
                (message.name, message.label) = (indicator.name().to_owned(), indicator.label.clone());
            }
            bytes += size_of::<v1::ReportHit>() + place.memory() + message.name.len() + message.label.len();
            batch.push(message);
        }
        batch
    }

    /// Returns the hits whose corpus exists and whose indicator is known.
    fn all(&self) -> impl Iterator<Item = Graded<'a>> {
        let record = self.record;
        let parts = (0..self.backlog.corpora.len()).filter_map(move |at| Some((at, record.part(self.corpus(at)?)?)));
        parts.flat_map(move |(corpus, part)| {
            part.hits.iter().filter_map(move |(key, hit)| {
                let is_dismissed = self.dismissals.cover(self.indicators.get(&key.1)?, &key.0);
                Some(Graded { corpus, key, hit, grade: if is_dismissed { Grade::Dismissed } else { hit.grade } })
            })
        })
    }

    fn corpus(&self, position: usize) -> Option<&'a Corpus> {
        self.subject.state.corpus(self.backlog.corpora[position].id)
    }

    /// Returns an empty string if the hit has no host.
    fn host_of(&self, graded: &Graded<'_>) -> String {
        let host = |corpus: &Corpus| self.hosts.of(corpus.key.name.as_str(), &graded.key.0.path);
        self.corpus(graded.corpus).map(host).unwrap_or_default()
    }

    fn is_wanted(&self, request: &v1::ReadReportHitsRequest, graded: &Graded<'_>) -> bool {
        let (place, id) = graded.key;
        let mut hashes = place.sha256.iter().chain(&place.file_sha256);
        (!request.per_host || !self.host_of(graded).is_empty())
            && (request.host.is_empty() || request.host == self.host_of(graded))
            && (request.sha256.is_empty() || hashes.any(|hash| request.sha256 == hash.as_bytes().as_slice()))
            && (request.value.is_empty() || request.value.eq_ignore_ascii_case(self.indicators[id].name()))
    }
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
