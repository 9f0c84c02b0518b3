//! Keeps Events with different notes apart.
//!
//! A [`Recorder`] groups Events into a series by a key that omits the note, and repeats the note of the first Event.
//! With one recorder per note, only identical Events form a series.

use std::{collections::HashMap, sync::Mutex, time::Duration};

use kube::{
    Client,
    runtime::events::{Recorder, Reporter},
};
use tokio::time::Instant;
use types::Lock as _;

/// Time after which a [`Recorder`] forgets a series, and can therefore be dropped.
const SERIES_TTL: Duration = Duration::from_secs(6 * 60);

/// The recorders of recently published notes.
pub(super) struct Recorders {
    client: Client,
    reporter: Reporter,
    by_note: Mutex<HashMap<String, (Instant, Recorder)>>,
}

impl Recorders {
    pub(super) fn new(client: Client, reporter: Reporter) -> Self {
        Self { client, reporter, by_note: Mutex::default() }
    }

    /// Returns the recorder for Events with this note.
    pub(super) fn for_note(&self, note: &str) -> Recorder {
        let now = Instant::now();
        let mut by_note = self.by_note.locked();
        by_note.retain(|_, (used_at, _)| now.duration_since(*used_at) < SERIES_TTL);
        let create = || (now, Recorder::new(self.client.clone(), self.reporter.clone()));
        let (used_at, recorder) = by_note.entry(note.to_owned()).or_insert_with(create);
        *used_at = now;
        recorder.clone()
    }
}
