//! One tenant's findings index.
//!
//! The index consists of immutable files (runs) and the leader's list of findings objects. The list determines which
//! rows are visible to queries.

use std::{
    cmp::Reverse,
    fs,
    io::ErrorKind,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard},
};

use protocol::v1;
use types::{Lock as _, Tenant};

use crate::{
    Batch, Changes, Directory, Error, ListedObject, Result, Snapshot, compaction,
    directory::create_private,
    join::Join,
    object::ObjectKey,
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
    join: Join,
    /// The sequence number of the next index file (run), which is also its name.
    next_run: u64,
    rules: Dictionary,
    /// The cursor of the listing that was applied last.
    cursor: String,
    /// A cached snapshot. It is cleared whenever the other fields change.
    snapshot: Option<Arc<Snapshot>>,
}

impl Index {
    /// Opens a tenant's index. `listing` is the leader's full list of findings objects. Deletes index files that are
    /// damaged, unfinished or in another format version.
    pub fn open(directory: Arc<Directory>, tenant: Tenant, listing: Changes) -> Result<Self> {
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
                Some(run) => state.join.add_run(run),
                None => _ = fs::remove_file(file),
            }
        }
        let index = Self { tenant, path, state: Mutex::new(state), _directory: directory };
        index.apply(listing);
        Ok(index)
    }

    /// Updates the list of objects whose findings are visible to queries. Objects of other tenants are ignored.
    pub fn apply(&self, mut changes: Changes) {
        changes.objects.retain(|object| object.belongs_to(self.tenant.0.as_str()));
        let mut state = self.change();
        state.cursor = std::mem::take(&mut changes.start.cursor);
        state.join.apply(changes);
    }

    /// Returns the cursor from which to list the next changes.
    pub fn cursor(&self) -> String {
        self.state.locked().cursor.clone()
    }

    /// Returns the listed objects that are not indexed yet, newest first. `with_unreadable` includes those that were
    /// marked as unreadable.
    pub fn pending(&self, with_unreadable: bool) -> Vec<Arc<ListedObject>> {
        let mut objects = self.state.locked().join.pending(with_unreadable);
        objects.sort_unstable_by_key(|object| Reverse((object.lease.index, object.lease.slot)));
        objects
    }

    /// Records that a findings object is missing or corrupt. Its findings count as unreadable until the object is added
    /// to the index.
    pub fn mark_unreadable(&self, object: &v1::FindingsObject) {
        self.change().join.mark_unreadable(&ObjectKey::of(object));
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
        state.join.add_run(run);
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
            self.state.locked().remove_runs(&|run| inputs.iter().any(|input| Arc::ptr_eq(&input.run, run)));
        }
    }

    /// Returns a consistent view of the index.
    ///
    /// The first call after a change takes O(index files + rules) time. Later calls take O(index files).
    pub fn snapshot(&self) -> Arc<Snapshot> {
        let mut state = self.state.locked();
        state.remove_runs(&|run| run.is_damaged());
        let State { join, rules, snapshot, .. } = &mut *state;
        snapshot.get_or_insert_with(|| Arc::new(join.snapshot(rules.rules()))).clone()
    }

    /// Locks the state for an update, and discards the cached snapshot.
    fn change(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.locked();
        state.snapshot = None;
        state
    }
}

impl State {
    fn remove_runs(&mut self, is_obsolete: &dyn Fn(&Arc<Run>) -> bool) {
        for run in self.join.remove_runs(is_obsolete) {
            self.snapshot = None;
            // Ignore errors. A leftover file is detected as obsolete again after a restart.
            _ = fs::remove_file(&run.path);
        }
    }
}
