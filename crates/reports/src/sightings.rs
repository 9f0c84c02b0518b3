//! Lists what all reports have found on one host, in one file, or for one value.

use client::{Cluster, ErrorKind, hosts::RecordedHits, text::serialize_time};
use corpus::{display_key, parse_key};
use protocol::v1;
use serde::Serialize;
use types::{Digest, Timestamp};
use utoipa::ToSchema;

use crate::{Error, Grade, HitKind};

/// Number of hits that are listed by default.
pub const MAX_SIGHTINGS: usize = 200;

/// Selects hits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SightingQuery {
    /// The name of a host, escaped for display.
    Host(String),
    /// The SHA-256 of a stored file or an archive member.
    File(Digest),
    /// The value of an indicator, which may be defanged, or the name of a YARA rule.
    Value(String),
}

/// The hits that reports have recorded. An empty list does not mean that the files were searched.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct Sightings {
    /// The hits, best first.
    pub items: Vec<Sighting>,
    /// Number of hits, including those that are not listed.
    pub total: u64,
    /// The reasons why hits may be missing.
    pub notes: Vec<String>,
}

/// One indicator of a report in one file or archive member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct Sighting {
    /// The name of the report.
    pub report: String,
    pub title: String,
    /// The indicator's value, or the name of a YARA rule.
    pub indicator: String,
    pub label: String,
    pub grade: Grade,
    pub evidence: HitKind,
    /// The host that the stored file's path names. Null if there is none.
    #[schema(required)]
    pub host: Option<String>,
    pub corpus: String,
    /// Path of the stored file, escaped for display.
    pub path: String,
    /// The member's name in each nested archive, outermost first. Empty for the stored file itself.
    pub member: Vec<String>,
    /// The SHA-256 of the file or member. Null if it has not been hashed.
    #[schema(required)]
    pub sha256: Option<String>,
    /// The SHA-256 of the stored file, which differs for a member.
    #[schema(required)]
    pub file_sha256: Option<String>,
    /// Whether the stored file has since been excluded, deleted or changed.
    pub gone: bool,
    /// The time of the scan that first hashed the stored file, if it is known.
    #[serde(serialize_with = "serialize_time")]
    #[schema(value_type = Option<String>, format = DateTime, required)]
    pub first_seen: Option<Timestamp>,
}

/// Returns the best 200 hits that `query` selects, as [`first_sightings`] does.
pub async fn sightings(cluster: &Cluster, query: &SightingQuery) -> Result<Sightings, Error> {
    first_sightings(cluster, query, MAX_SIGHTINGS).await
}

/// Returns the best `limit` hits that `query` selects. Fails only if it is empty or the caller is refused; other
/// failures are notes.
pub async fn first_sightings(cluster: &Cluster, query: &SightingQuery, limit: usize) -> Result<Sightings, Error> {
    match cluster.recorded_hits(query.to_request()?).await {
        Ok(hits) => Ok(Sightings::new(hits, limit)),
        Err(error) if matches!(error.kind(), ErrorKind::Unauthenticated | ErrorKind::PermissionDenied) => {
            Err(error.into())
        }
        Err(error) => Ok(Sightings::new(RecordedHits::failed(&error), limit)),
    }
}

impl SightingQuery {
    fn to_request(&self) -> Result<v1::ReadReportHitsRequest, Error> {
        let mut request = v1::ReadReportHitsRequest::default();
        match self {
            Self::Host(host) => request.host = display_key(&parse_key(host)),
            Self::File(sha256) => request.sha256 = sha256.as_bytes().to_vec(),
            Self::Value(value) => request.value = indicators::refang(value.trim()).into_owned(),
        }
        // A request without a filter would select every hit.
        if request == v1::ReadReportHitsRequest::default() {
            return Err(Error::Invalid("the host or value must not be empty".to_owned()));
        }
        Ok(request)
    }
}

impl Sightings {
    fn new(hits: RecordedHits, limit: usize) -> Self {
        let mut items: Vec<_> =
            hits.graded().filter_map(|(report, hit, grade)| Sighting::new(report, hit, grade)).collect();
        items.sort_by_key(|it| (it.grade, it.evidence, it.first_seen.is_none(), it.first_seen));
        let total = items.len() as u64;
        items.truncate(limit);
        Self { items, total, notes: hits.notes }
    }
}

impl Sighting {
    fn new(report: &v1::ReportHits, hit: &v1::ReportHit, grade: Grade) -> Option<Self> {
        let place = hit.place.as_ref()?;
        let hex = |bytes: &[u8]| Some(Digest::from_bytes(bytes.try_into().ok()?).to_string());
        Some(Self {
            report: report.report.clone(),
            title: report.title.clone(),
            indicator: hit.name.clone(),
            label: hit.label.clone(),
            grade,
            evidence: HitKind::from_name(&hit.kind).unwrap_or(HitKind::Fragment),
            host: protocol::non_empty(place.host.clone()),
            corpus: place.corpus.clone(),
            path: display_key(&place.path),
            member: place.member.iter().map(|name| display_key(name.as_bytes())).collect(),
            sha256: hex(&place.sha256),
            file_sha256: hex(&place.file_sha256),
            gone: place.gone,
            first_seen: place.first_seen_ms.map(Timestamp),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn possible_hits_do_not_crowd_out_a_strong_sighting() {
        let hit = |grade: &str| v1::ReportHit {
            grade: grade.to_owned(),
            place: Some(v1::FilePlace::default()),
            ..Default::default()
        };
        let report = |hits| v1::ReportHits { hits, is_current: true, ..Default::default() };
        let reports = vec![report(vec![hit("possible"); MAX_SIGHTINGS]), report(vec![hit("strong")])];
        let Sightings { items, total, notes } = Sightings::new(RecordedHits::new(reports), MAX_SIGHTINGS);
        assert_eq!((items[0].grade, items.len(), total, notes.len()), (Grade::Strong, 200, 201, 0));
    }
}
