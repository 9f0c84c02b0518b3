//! Turns the results of look-ups and findings into graded places, and merges the hits of an indicator in one place.

use std::collections::HashMap;

use client::look_up::FilePlace;
use corpus::display_key;
use findings::{Finding, Presence};
use types::{
    Digest,
    report::{FRAGMENT_PREFIX, StoredIndicator},
};

use crate::{Grade, HitKind, HitLocation, ReportMatch, ReportPlace};

/// The places of one indicator.
#[derive(Debug, Default)]
pub(crate) struct Places {
    pub(crate) kept: Vec<ReportPlace>,
    /// The position in `kept` of each key.
    positions: HashMap<Digest, usize>,
    /// Number of places that were counted, but not kept.
    pub(crate) omitted: u64,
    /// Whether a limit has left out some places or their times.
    pub(crate) is_capped: bool,
}

impl Places {
    pub(crate) fn contains(&self, key: Digest) -> bool {
        self.positions.contains_key(&key)
    }

    /// Adds a hit. The hits of look-ups must come first, because only they have times.
    pub(crate) fn add(&mut self, place: ReportPlace) {
        let position = *self.positions.entry(place.key()).or_insert(self.kept.len());
        match self.kept.get_mut(position) {
            Some(known) => known.merge(&place),
            None => self.kept.push(place),
        }
    }
}

impl ReportPlace {
    pub(crate) fn of_look_up(entry: &StoredIndicator, place: FilePlace) -> Self {
        let (evidence, grade) = entry.of_look_up();
        Self {
            corpus: place.corpus,
            path: place.path,
            member: place.member,
            host: place.host,
            sha256: place.sha256,
            size: place.size,
            matched: if evidence == HitKind::FileHash { ReportMatch::Hash } else { ReportMatch::Name },
            evidence,
            grade,
            dismissed: false,
            context: None,
            gone: place.gone,
            gone_reason: place.gone_reason,
            first_seen: place.first_seen,
            modified_at: place.modified_at,
            deleted_at: place.deleted_at,
            file_sha256: place.file_sha256,
        }
    }

    pub(crate) fn of_finding(entry: &StoredIndicator, finding: &Finding, presence: Presence) -> Self {
        let (member, gone) = (finding.member.as_ref(), presence != Presence::Current);
        let matches = finding.matches.iter().map(|it| (it.pattern.starts_with(FRAGMENT_PREFIX), it.offset, it.length));
        let best = matches.min();
        let (evidence, grade) = entry.of_finding(&finding.rule, finding.matches.iter().map(|it| it.pattern.as_str()));
        let (file_sha256, segment) = (finding.sha256, finding.segment);
        Self {
            corpus: finding.corpus.clone(),
            path: display_key(&finding.path),
            member: member.iter().flat_map(|it| &it.path).map(|name| display_key(name.as_bytes())).collect(),
            host: finding.host.clone(),
            sha256: Some(member.map_or(file_sha256, |it| it.sha256)),
            size: member.map_or(finding.size, |it| it.size),
            matched: ReportMatch::Content,
            evidence,
            grade,
            dismissed: false,
            context: best.filter(|_| !gone).map(|(_, offset, length)| HitLocation {
                file_sha256,
                segment,
                offset,
                length,
            }),
            gone,
            gone_reason: finding.gone_reason,
            first_seen: None,
            modified_at: None,
            deleted_at: None,
            file_sha256: Some(file_sha256),
        }
    }

    /// Returns a value that is equal for the same version of a file or member.
    pub(crate) fn key(&self) -> Digest {
        let [file, own] =
            [&self.file_sha256, &self.sha256].map(|hash| hash.as_ref().map_or(&[][..], |it| it.as_bytes().as_slice()));
        let parts = [self.corpus.as_bytes(), self.path.as_bytes(), file, own];
        Digest::of_parts(parts.into_iter().chain(self.member.iter().map(String::as_bytes)))
    }

    /// Returns a sort key that puts the best evidence first.
    pub(crate) fn rank(&self) -> (Grade, HitKind) {
        (self.grade, self.evidence)
    }

    /// Combines two hits in one place. A file may both have a name and contain it, or match both rules of an indicator.
    fn merge(&mut self, other: &Self) {
        let is_better = other.rank() < self.rank();
        self.context = if is_better { other.context.or(self.context) } else { self.context.or(other.context) };
        (self.grade, self.evidence) = self.rank().min(other.rank());
        self.first_seen = self.first_seen.into_iter().chain(other.first_seen).min();
        if !other.gone {
            (self.gone, self.gone_reason, self.deleted_at) = (false, None, None);
        }
    }
}
