//! Reads the findings that have left the results, but stay in the inbox because work on them has started.
//!
//! They are in [pinned](Pin) objects, whose segments may have been merged since. Their files may also have been
//! touched, which moves a file to a new segment. A kept finding therefore belongs to a place by its key and content.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use findings::{Finding, Rows};
use futures::{StreamExt as _, stream};
use objects::{Download, Object, pool};
use scheduling::{Corpus, Gate, Pin, ScanAttempt, State, Triage};
use store::{Store, keys};

use crate::{READ_TIMEOUT, ReadError, WantedPlace, assessment::FILE_ROWS, place_findings::ROW_BYTES};

/// Maximum number of objects that one request reads in a corpus.
const MAX_OBJECTS: usize = 100;
const CONCURRENT_OBJECTS: usize = 8;
/// Maximum number of findings that one request reads in a corpus. Without their matches, they take about 2 MB.
const MAX_FINDINGS: usize = 2_000;

/// The objects that may hold kept findings of some places in one corpus.
#[derive(Clone, Debug)]
pub struct KeptObjects {
    pins: Vec<Pin>,
    places: Arc<[WantedPlace]>,
}

impl KeptObjects {
    /// Chooses the objects of the places' own segments, and then the newest of those segments that files have left.
    pub fn new(state: &State, corpus: &Corpus, places: Vec<WantedPlace>) -> Self {
        let is_own = |pin: &Pin| places.iter().any(|place| place.segment == pin.segment);
        let has_lost_files =
            |pin: &Pin| corpus.segment(pin.segment).is_none() || corpus.gone_of(pin.segment).next().is_some();
        let mut pins = Vec::new();
        for (pin, _) in state.kept_objects(&corpus.key.tenant) {
            if pin.corpus == corpus.key.name && (is_own(pin) || has_lost_files(pin)) {
                pins.push(pin);
            }
        }
        pins.sort_by_cached_key(|pin| (is_own(pin), pin.lease.index));
        let pins = pins.into_iter().rev().take(MAX_OBJECTS).cloned().collect();
        Self { pins, places: places.into() }
    }

    /// Returns the pinned findings that may belong to the places. The results may have them too.
    pub(crate) async fn read(&self, store: &Store, gate: &Gate) -> Result<Vec<Finding>, ReadError> {
        let mut rows = Vec::new();
        let Some(triage) = &gate.triage else { return Ok(rows) };
        let mut reads = Vec::new();
        for pin in &self.pins {
            let ScanAttempt { ruleset, version, corpus, segment, lease } = pin.attempt(&gate.corpus.key.tenant);
            let key = keys::findings(&ruleset, version, &corpus, segment, lease);
            reads.push(Box::pin(self.read_object(store, key, pin.clone(), Arc::clone(triage))));
        }
        let mut results = stream::iter(reads).buffered(CONCURRENT_OBJECTS);
        while let Some(result) = results.next().await {
            rows.extend(result?);
            rows.truncate(MAX_FINDINGS);
        }
        Ok(rows)
    }

    async fn read_object(
        &self,
        store: &Store,
        key: String,
        pin: Pin,
        triage: Arc<Triage>,
    ) -> Result<Vec<Finding>, ReadError> {
        let download = Download::start_within(store, &key, READ_TIMEOUT).await?;
        let (bytes, _turn) = download.finish_within(READ_TIMEOUT).await?;
        let places = Arc::clone(&self.places);
        let object = Object::new(key.clone(), move |bytes| collect(bytes, &pin, &triage, &places));
        match pool::run(FILE_ROWS as usize * ROW_BYTES, move || object.decode(bytes)).await {
            Ok(Ok(rows)) => Ok(rows),
            // The decoder has logged the loss, and the inbox cannot list these findings either.
            Ok(Err(_)) => Ok(Vec::new()),
            Err(panicked) => Err(ReadError { key, reason: panicked.to_string() }),
        }
    }
}

/// Returns the findings for which an object is pinned, in the files that may be among the `places`.
fn collect(bytes: Bytes, pin: &Pin, triage: &Triage, places: &[WantedPlace]) -> Result<Vec<Finding>, findings::Error> {
    let is_wanted = |row: &Finding| {
        places.iter().any(|place| place.has_content_of(row)) && triage.pin_of(row.id().into()) == Some(pin)
    };
    let mut files = BTreeSet::new();
    Rows::new(bytes.clone()).outlines().for_each(&mut |row| {
        if is_wanted(&row) {
            files.insert(row.file);
        }
    })?;
    // Outlines lack the metadata, which has the severity.
    let mut rows = Vec::new();
    Rows::new(bytes).of_files(&files).for_each(&mut |row| {
        if rows.len() < MAX_FINDINGS && is_wanted(&row) {
            rows.push(Finding { matches: Vec::new(), enrichment: Vec::new(), ..row });
        }
    })?;
    Ok(rows)
}
