//! One tenant's findings index.
//!
//! The index consists of immutable files (runs) and the leader's list of findings objects. The list determines which
//! rows are visible to queries.

use std::{
    collections::HashSet,
    fs,
    io::ErrorKind,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use protocol::v1;
use types::Tenant;

use crate::{
    Batch, Directory, Error, Result, Snapshot, compaction,
    directory::create_private,
    object::{Listed, ObjectKey},
    rule::Dictionary,
    run::{self, Run},
};

/// An index of one tenant's findings.
///
/// Queries run on a [`Snapshot`], and do not wait for files to be written.
#[derive(Debug)]
pub struct Index {
    tenant: Tenant,
    path: PathBuf,
    state: Mutex<State>,
    _directory: Arc<Directory>,
}

#[derive(Debug, Default)]
struct State {
    /// The open index files (runs), oldest first. Each file is named after its sequence number.
    runs: Vec<Arc<Run>>,
    next_run: u64,
    rules: Dictionary,
    listing: Vec<Listed>,
    /// Objects that were visible before the latest listing, and whose segments it lacks.
    unlisted: Vec<Listed>,
    unreadable: HashSet<ObjectKey>,
    /// A cached snapshot. It is cleared whenever the other fields change.
    snapshot: Option<Arc<Snapshot>>,
}

impl Index {
    /// Opens a tenant's index. `listing` is the leader's current list of findings objects. Deletes index files that are
    /// damaged, unfinished or in another format version.
    pub fn open(directory: Arc<Directory>, tenant: Tenant, listing: Vec<v1::FindingsObject>) -> Result<Self> {
        let path = directory.tenant_path(&tenant);
        let files = match fs::read_dir(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            entries => entries.and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect()),
        };
        let number = |file: &PathBuf| file.file_name()?.to_str()?.strip_suffix(".run")?.parse::<u32>().ok();
        let mut files: Vec<_> = files.map_err(Error::io(&path))?.into_iter().map(|it| (number(&it), it)).collect();
        files.sort();
        let mut state = State::default();
        for (number, file) in files {
            state.next_run = number.map_or(0, |number| u64::from(number) + 1);
            match number.and_then(|_| Run::open(file.clone(), &mut state.rules)) {
                Some(run) => state.runs.push(Arc::new(run)),
                None => _ = fs::remove_file(file),
            }
        }
        let index = Self { tenant, path, state: Mutex::new(state), _directory: directory };
        index.set_listing(listing);
        Ok(index)
    }

    /// Replaces the list of objects whose findings are visible to queries. Objects of other tenants are ignored.
    pub fn set_listing(&self, listing: Vec<v1::FindingsObject>) {
        let tenant = self.tenant.to_string();
        let own = listing.into_iter().filter(|object| object.corpus.as_ref().is_some_and(|key| key.tenant == tenant));
        let listing: Vec<_> = own.map(|object| Listed { key: ObjectKey::of(&object), object: object.into() }).collect();
        let slots: HashSet<_> = listing.iter().map(|it| it.key.slot).collect();
        let mut unlisted = self.snapshot().unlisted.clone();
        let mut state = self.change();
        unlisted.append(&mut state.listing);
        unlisted.retain(|it| it.object.kept.is_empty() && !slots.contains(&it.key.slot));
        state.unlisted = unlisted;
        state.unreadable = listing.iter().map(|it| it.key).filter(|key| state.unreadable.contains(key)).collect();
        state.listing = listing;
    }

    /// Records that a findings object is missing or corrupt. Its findings count as unreadable until the object is added
    /// to the index.
    pub fn mark_unreadable(&self, object: &v1::FindingsObject) {
        self.change().unreadable.insert(ObjectKey::of(object));
    }

    /// Writes a batch of findings to a new index file (run).
    pub fn add(&self, batch: Batch) -> Result<()> {
        if batch.is_empty() {
            return Ok(());
        }
        create_private(&self.path)?;
        let file = run::write(batch, &self.path).map_err(Error::io(&self.path))?;
        let mut state = self.change();
        let path = self.path.join(format!("{}.run", state.next_run));
        state.next_run += 1;
        file.persist(&path).map_err(|error| Error::io(&path)(error.error))?;
        let run = Run::open(path.clone(), &mut state.rules).ok_or(Error::Damaged { path })?;
        state.runs.push(Arc::new(run));
        Ok(())
    }

    /// Merges small index files. Also removes obsolete rows. A row is obsolete if the leader no longer lists its
    /// findings object.
    pub fn compact(&self) -> Result<()> {
        loop {
            let snapshot = self.snapshot();
            let inputs = compaction::plan(&snapshot);
            if inputs.is_empty() {
                return Ok(());
            }
            // After a crash between these steps, the new run shadows the old ones and the next compaction deletes them.
            match compaction::merge(&snapshot, &inputs) {
                Err(Error::Damaged { .. }) => continue,
                batch => self.add(batch?)?,
            }
            self.change().remove_runs(|run| inputs.iter().any(|input| Arc::ptr_eq(&input.run, run)));
        }
    }

    /// Returns a consistent view of the index.
    ///
    /// The first call after a change takes O(findings objects) time. Later calls take O(index files).
    pub fn snapshot(&self) -> Arc<Snapshot> {
        let mut state = self.lock();
        if state.runs.iter().any(|run| run.is_damaged()) {
            state.remove_runs(|run| run.is_damaged());
            state.snapshot = None;
        }
        let State { runs, rules, listing, unlisted, unreadable, snapshot, .. } = &mut *state;
        snapshot
            .get_or_insert_with(|| Arc::new(Snapshot::new(runs, rules.rules(), listing, unlisted, unreadable)))
            .clone()
    }

    /// Locks the state for an update, and discards the cached snapshot.
    fn change(&self) -> MutexGuard<'_, State> {
        let mut state = self.lock();
        state.snapshot = None;
        state
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn remove_runs(&mut self, is_obsolete: impl Fn(&Arc<Run>) -> bool) {
        for run in self.runs.extract_if(.., |run| is_obsolete(run)) {
            // Ignore errors. A leftover file is detected as obsolete again after a restart.
            _ = fs::remove_file(&run.path);
        }
    }
}
