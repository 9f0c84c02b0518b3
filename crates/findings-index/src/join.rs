//! Joins the leader's list of findings objects with the runs (index files) that hold their rows.
//!
//! The join is updated in place, so a change costs time in proportion to the objects that it affects.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
};

use crate::{
    Changes, Coverage, HashMap, ListedObject, Rule, Snapshot,
    listed::{Place, Templates},
    object::ObjectKey,
    run::Run,
    snapshot::{LiveRun, Source},
};

/// The first half of [`ObjectKey::slot`].
type SlotId = [u8; 16];

/// The listed object and the indexed rows of one ruleset in one segment. The rows may be those of a replaced object.
#[derive(Debug, Default)]
struct Slot {
    object: Option<Arc<ListedObject>>,
    /// The number of the newest run that has the slot, and the slot's position among that run's objects.
    rows: Option<(u32, u32)>,
    /// Whether the leader no longer lists the segment.
    is_unlisted: bool,
    /// Whether `object` is missing or corrupt.
    is_lost: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Join {
    /// By number, which increases with each added run.
    runs: BTreeMap<u32, LiveRun>,
    next_run: u32,
    slots: HashMap<SlotId, Slot>,
    /// The slots of the listed objects that are among the results.
    results: BTreeMap<Place, SlotId>,
    kept: BTreeSet<SlotId>,
    templates: Templates,
    corpora: Vec<String>,

    // `update` derives these fields, and the sources of `runs`, from `slots`.
    coverage: Coverage,
    pending: BTreeSet<SlotId>,
    unreadable: BTreeSet<SlotId>,
    /// The pending results without earlier rows. A merge appends such a segment.
    appended: BTreeSet<Place>,
    unlisted: BTreeSet<SlotId>,
}

impl Join {
    /// Applies a listing from the leader.
    pub(crate) fn apply(&mut self, Changes { start, objects, mut removed, .. }: Changes) {
        if start.is_full {
            let listed: HashSet<_> = objects.iter().filter(|it| !it.is_kept()).map(ListedObject::place).collect();
            removed.extend(self.results.keys().filter(|place| !listed.contains(*place)));
        }
        for place in removed {
            if let Some(id) = self.results.remove(&place) {
                self.update(id, &|slot| slot.is_unlisted = true);
            }
        }
        let were_kept = if start.has_kept { std::mem::take(&mut self.kept) } else { BTreeSet::new() };
        for object in objects {
            self.list(object);
        }
        for id in &were_kept - &self.kept {
            self.forget_object(id);
        }
        self.hide_unlisted();
        self.templates.remove_unused();
    }

    fn list(&mut self, mut object: ListedObject) {
        let key = object.key();
        let id = slot_id(&key);
        if object.is_kept() {
            self.kept.insert(id);
        } else {
            self.templates.share(&mut object);
            if let Some(replaced) = self.results.insert(object.place(), id).filter(|earlier| *earlier != id) {
                self.forget_object(replaced);
            }
        }
        if self.slots.get(&id).is_some_and(|slot| !slot.is_unlisted && slot.object.as_deref() == Some(&object)) {
            return;
        }
        let object = Arc::new(object);
        self.update(id, &|slot| {
            slot.is_lost = slot.is_lost && slot.has_object(&key);
            (slot.object, slot.is_unlisted) = (Some(object.clone()), false);
        });
    }

    fn forget_object(&mut self, id: SlotId) {
        self.update(id, &|slot| *slot = Slot { rows: slot.rows, ..Slot::default() });
    }

    /// Hides the rows of each segment that is no longer listed, unless it may have been merged into a pending one.
    fn hide_unlisted(&mut self) {
        let awaits_merge = |id: &SlotId| {
            let Some(Slot { object: Some(object), rows: Some(_), .. }) = self.slots.get(id) else { return false };
            let place @ (corpus, ruleset, _) = object.place();
            self.appended.range(place..=(corpus, ruleset, u32::MAX)).next().is_some()
        };
        let hidden: Vec<_> = self.unlisted.iter().copied().filter(|id| !awaits_merge(id)).collect();
        hidden.into_iter().for_each(|id| self.forget_object(id));
    }

    pub(crate) fn mark_unreadable(&mut self, key: &ObjectKey) {
        self.update(slot_id(key), &|slot| slot.is_lost |= slot.has_object(key));
        self.hide_unlisted();
    }

    /// Adds a run, whose rows replace those that earlier runs have for the same slots.
    pub(crate) fn add_run(&mut self, run: Run) {
        let (number, run) = (self.next_run, Arc::new(run));
        self.next_run += 1;
        self.runs.insert(number, LiveRun::new(run.clone()));
        for (position, (key, _)) in (0..).zip(&run.objects) {
            self.update(slot_id(key), &|slot| slot.rows = Some((number, position)));
        }
        self.hide_unlisted();
    }

    /// Removes and returns the runs that `is_obsolete` selects. Listed objects that were only in those become pending.
    pub(crate) fn remove_runs(&mut self, is_obsolete: &dyn Fn(&Arc<Run>) -> bool) -> Vec<Arc<Run>> {
        let obsolete = self.runs.iter().filter(|(_, live)| is_obsolete(&live.run));
        let obsolete: Vec<_> = obsolete.map(|(number, live)| (*number, live.run.clone())).collect();
        for (number, run) in &obsolete {
            self.runs.remove(number);
            for id in run.objects.iter().map(|(key, _)| slot_id(key)) {
                if self.slots.get(&id).and_then(|slot| slot.rows).is_some_and(|(run, _)| run == *number) {
                    self.update(id, &|slot| slot.rows = None);
                }
            }
        }
        obsolete.into_iter().map(|(_, run)| run).collect()
    }

    /// Returns the listed objects that are not indexed, with or without those that were marked as unreadable.
    pub(crate) fn pending(&self, with_unreadable: bool) -> Vec<Arc<ListedObject>> {
        let ids = self.pending.iter().chain(self.unreadable.iter().filter(|_| with_unreadable));
        ids.filter_map(|id| self.slots.get(id)?.object.clone()).collect()
    }

    pub(crate) fn snapshot(&self, rules: &[Arc<Rule>]) -> Snapshot {
        let runs = self.runs.values().cloned().collect();
        Snapshot { runs, rules: rules.to_vec(), corpora: self.corpora.clone(), coverage: self.coverage }
    }

    /// Changes a slot, and everything that is derived from it.
    fn update(&mut self, id: SlotId, change: &dyn Fn(&mut Slot)) {
        let mut slot = self.slots.remove(&id).unwrap_or_default();
        self.subtract(id, &slot);
        change(&mut slot);
        self.add(id, &slot);
        if slot.object.is_some() || slot.rows.is_some() {
            self.slots.insert(id, slot);
        }
    }

    fn add(&mut self, id: SlotId, slot: &Slot) {
        let Some(object) = &slot.object else { return };
        let mut is_indexed = false;
        if let Some((run, position)) = slot.rows {
            let (corpus, segment, is_unlisted) =
                (self.corpus_number(object.corpus()), object.segment, slot.is_unlisted);
            let live = self.runs.get_mut(&run).expect("a removed run has no slots");
            live.set_source(position as usize, Some(Source { object: object.clone(), corpus, segment, is_unlisted }));
            is_indexed = slot.has_object(&live.run.objects[position as usize].0);
        }
        if slot.is_unlisted {
            self.unlisted.insert(id);
        } else if is_indexed {
            self.coverage.indexed += indexed_findings(object);
        } else if slot.is_lost {
            self.coverage.unreadable += object.findings();
            self.unreadable.insert(id);
        } else {
            self.coverage.pending += object.findings();
            self.pending.insert(id);
            if slot.rows.is_none() && !object.is_kept() {
                self.appended.insert(object.place());
            }
        }
    }

    /// Reverses [`Self::add`].
    fn subtract(&mut self, id: SlotId, slot: &Slot) {
        let Some(object) = &slot.object else { return };
        if let Some((run, position)) = slot.rows
            && let Some(live) = self.runs.get_mut(&run)
        {
            live.set_source(position as usize, None);
        }
        if slot.is_unlisted {
            self.unlisted.remove(&id);
        } else if self.unreadable.remove(&id) {
            self.coverage.unreadable -= object.findings();
        } else if self.pending.remove(&id) {
            self.coverage.pending -= object.findings();
            if !object.is_kept() {
                self.appended.remove(&object.place());
            }
        } else {
            self.coverage.indexed -= indexed_findings(object);
        }
    }

    fn corpus_number(&mut self, name: &str) -> usize {
        self.corpora.iter().position(|known| known == name).unwrap_or_else(|| {
            self.corpora.push(name.to_owned());
            self.corpora.len() - 1
        })
    }
}

impl Slot {
    fn has_object(&self, key: &ObjectKey) -> bool {
        self.object.as_ref().is_some_and(|object| object.key() == *key)
    }
}

fn slot_id(key: &ObjectKey) -> SlotId {
    *key.slot.as_bytes().first_chunk().expect("a digest has 32 bytes")
}

/// Returns the number of findings that an indexed object adds to the coverage. Most kept findings repeat a current one.
fn indexed_findings(object: &ListedObject) -> u64 {
    if object.is_kept() { 0 } else { object.findings() }
}
