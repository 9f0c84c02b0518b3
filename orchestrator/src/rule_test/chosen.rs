//! Runs a draft on stored files and archive members that a user has chosen.

use std::time::Duration;

use protocol::v1::{self, ChosenResult};
use tokio::time::Instant;
use tonic::Status;
use types::RulesetArtifact;

use super::files::{FileScanner, Job, Place, Reading, Scans};

/// Maximum number of findings that are listed for one file.
const MAX_LISTED: usize = 50;

/// A chosen file after its look-up.
pub(crate) struct Chosen {
    /// The hash or path that the user gave.
    pub(crate) given: String,
    /// The copies of the content, best first.
    pub(crate) places: Vec<Place>,
    /// The reason why the look-up may have missed the content, or could not confirm that a member exists.
    pub(crate) doubt: Option<String>,
}

/// Scans one copy of each chosen file, and returns their results in order.
pub(crate) async fn run(
    scanner: &mut FileScanner<'_>,
    draft: &RulesetArtifact,
    chosen: &[Chosen],
    time_limit: Duration,
) -> Result<Vec<v1::ChosenFile>, Status> {
    let mut job = Job::new(draft, Instant::now() + time_limit)?;
    job.with_patterns = true;
    let mut scans = Scans::default();
    let first: Vec<_> = chosen.iter().filter_map(|file| Some(file.places.first()?.id)).collect();
    scanner.scan(&job, first, &mut scans).await?;
    let unread = chosen.iter().filter(|file| scanned_place(file, &scans).is_none());
    let copies: Vec<_> = unread.flat_map(|file| &file.places).map(|place| place.id).collect();
    scanner.scan(&job, copies, &mut scans).await?;
    Ok(chosen.iter().map(|file| describe(file, &scans)).collect())
}

fn scanned_place<'a>(file: &'a Chosen, scans: &Scans) -> Option<&'a Place> {
    file.places.iter().find(|place| scans.reading(place.id, place).is_scanned())
}

fn describe(file: &Chosen, scans: &Scans) -> v1::ChosenFile {
    let mut described = v1::ChosenFile { given: file.given.clone(), ..Default::default() };
    let exists = |place: &&Place| !matches!(scans.reading(place.id, place), Reading::Gone);
    let Some(place) = scanned_place(file, scans).or_else(|| file.places.iter().find(exists)) else {
        match &file.doubt {
            Some(doubt) => described.reason.clone_from(doubt),
            None => described.set_result(ChosenResult::NotStored),
        }
        return described;
    };
    (described.corpus, described.path) = (place.corpus.clone(), place.path.clone());
    (described.sha256, described.member_sha256) = place.wire_hashes();
    place.member_name().clone_into(&mut described.member);
    let scanned = match scans.reading(place.id, place) {
        Reading::Scanned(scanned) => scanned,
        Reading::Unknown(reason) => return v1::ChosenFile { reason: reason.to_owned(), ..described },
        Reading::Gone => return described,
    };
    described.sha256 = scanned.sha256().to_vec();
    described.findings = scanned.hits_within(place).count() as u64;
    for hit in scanned.hits_within(place).take(MAX_LISTED) {
        described.matches.push(v1::SampleMatch {
            corpus: place.corpus.clone(),
            path: place.path.clone(),
            ..hit.clone()
        });
    }
    let incomplete = scanned.doubt_within(place, |_, _| true);
    let (result, reason) = match incomplete.or(file.doubt.as_deref()) {
        _ if described.findings > 0 => (ChosenResult::Matched, incomplete),
        Some(reason) => (ChosenResult::Unspecified, Some(reason)),
        None => (ChosenResult::NotMatched, None),
    };
    v1::ChosenFile { result: result.into(), reason: reason.unwrap_or_default().to_owned(), ..described }
}
