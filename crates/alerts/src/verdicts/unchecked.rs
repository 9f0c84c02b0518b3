//! Tracks the segments whose tags a destination has yet to verify, and stores them for the next leader.
//!
//! The checkpoint belongs to one cluster. A restored cluster finds none, and so verifies all tags.

use std::time::Duration;

use roaring::RoaringBitmap;
use scheduling::Corpus;
use serde::{Deserialize, Serialize};
use store::Store;
use tokio::time::Instant;
use types::{Backoff, CorpusId};

/// The time between checkpoints. It starts short, so that a leader that restarts often still advances.
const SAVE_PAUSE: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Unchecked {
    pub(super) corpus: CorpusId,
    /// The destination's generation.
    pub(super) generation: u64,
    /// The segments from this one on are unchecked too.
    pub(super) next_segment: u32,
    pub(super) segments: RoaringBitmap,
}

/// The stored copy of [`Unchecked`].
pub(super) struct Checkpoint {
    key: String,
    pub(super) saved: Option<Unchecked>,
    pause: Backoff,
    next_save: Instant,
}

impl Unchecked {
    /// Adds the segments that the corpus has gained since the last call.
    pub(super) fn add_new(&mut self, corpus: &Corpus) {
        let end = corpus.next_ordinal().0;
        if self.next_segment < end {
            self.segments.insert_range(self.next_segment..end);
            self.segments &= corpus.live();
            self.next_segment = end;
        }
    }
}

impl Checkpoint {
    /// Reads the checkpoint at `key`. A corrupt one counts as missing.
    pub(super) async fn read(store: &Store, key: String) -> Result<Self, store::Error> {
        let saved = store.get_optional(&key).await?.and_then(|json| serde_json::from_slice(&json).ok());
        Ok(Self { key, saved, pause: SAVE_PAUSE, next_save: Instant::now() })
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.next_save <= now
    }

    /// Writes `unchecked` unless it is already stored.
    pub(super) async fn save(&mut self, store: &Store, unchecked: Unchecked) -> Result<(), store::Error> {
        if self.saved.as_ref() == Some(&unchecked) {
            return Ok(());
        }
        self.next_save = Instant::now() + self.pause.next_delay();
        let json = serde_json::to_vec(&unchecked).expect("numbers can be encoded in memory");
        store.put(&self.key, json.into()).await?;
        self.saved = Some(unchecked);
        Ok(())
    }
}
