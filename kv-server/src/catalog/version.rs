//! An open version of a dataset.

use std::{
    collections::BTreeSet,
    ops::ControlFlow,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, OnceLock, TryLockError,
        atomic::{AtomicBool, Ordering},
    },
};

use dataset::{Manifest, SlotRange, VersionId};
use resp::{HASH_SLOTS, hash_slot};
use shard::{InMemory, OpenOptions, ReadMode, Shard};
use types::Lock as _;

use super::MemoryBudget;

/// Fraction of a memory-mapped shard that must be in the page cache for event loops to read it directly.
///
/// Reading an uncached page blocks the loop for 0.1 ms. At this threshold only 0.1% of reads do so, too few to affect
/// the p99 latency.
const MIN_RESIDENT_FRACTION: f64 = 0.999;

/// Selects the shards of a version that this server holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ShardSelection {
    #[default]
    All,
    Only(BTreeSet<u32>),
    /// Selects every shard that overlaps this range of hash slots. This works for versions with any number of shards.
    Slots(SlotRange),
}

impl ShardSelection {
    /// Returns whether shard `index`, which covers `slots`, is selected.
    pub fn contains(&self, index: u32, slots: SlotRange) -> bool {
        match self {
            Self::All => true,
            Self::Only(indexes) => indexes.contains(&index),
            Self::Slots(wanted) => slots.first <= wanted.last && wanted.first <= slots.last,
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("failed to open shard {index} of the version in {}", dir.display())]
    Shard { index: u32, dir: PathBuf, source: shard::Error },
    #[error("{reason}; append ',column_family=NAME' to the path in --rocksdb")]
    ColumnFamily { reason: shard::Error },
    #[error("failed to list the files in {}", dir.display())]
    ListFiles { dir: PathBuf, source: std::io::Error },
    #[error(
        "the version was built with key prefix {built_for:?}, but the server uses {served_as:?}; configure the dataset with \
         ,{}",
        types::key_prefix::to_option(built_for)
    )]
    Prefix { built_for: String, served_as: String },
    #[error("the manifest of the version in {} has missing or overlapping hash slots", dir.display())]
    Slots { dir: PathBuf },
}

/// An open, immutable version. Closed on drop.
pub struct Version {
    manifest: Option<Arc<Manifest>>,
    dir: PathBuf,
    /// All shards in slot order, including those that this server does not hold.
    all_shards: Vec<VersionShard>,
    /// Number of keys according to the shards' metadata, which is an estimate for an external directory.
    keys: u64,
    exact_keys: OnceLock<u64>,
    /// Held while `exact_keys` is computed.
    counting: Mutex<()>,
    bytes: u64,
    /// Number of keys that clients cannot reach, because requests for them are routed to a dataset with a longer
    /// prefix. Computed on first use.
    shadowed: OnceLock<u64>,
}

/// One shard of a version: a range of hash slots.
pub struct VersionShard {
    index: u32,
    slots: SlotRange,
    /// The open shard, or `None` if this server does not hold the shard.
    shard: Option<Shard>,
    /// Number of keys, or 0 if this server does not hold the shard.
    keys: u64,
    /// Whether an event loop may try to read this shard. False for a memory-mapped shard that is not resident, because
    /// a page fault would block the loop.
    is_nonblocking: AtomicBool,
    /// Key counts by hash slot. Computed on first use, which scans every key.
    by_slot: OnceLock<Box<[u32]>>,
    counting: Mutex<()>,
}

impl Version {
    pub(super) fn open(
        dir: &Path,
        manifest: Option<Arc<Manifest>>,
        column_family: Option<&str>,
        wanted: &ShardSelection,
        memory: &MemoryBudget,
        other_bytes: u64,
    ) -> Result<Self, OpenError> {
        let layout = shard_layout(dir, manifest.as_deref())?;
        let wanted: BTreeSet<u32> = layout
            .iter()
            .filter(|(index, _, slots)| manifest.is_none() || wanted.contains(*index, *slots))
            .map(|(index, ..)| *index)
            .collect();
        let is_held = |index: u32| wanted.contains(&index);
        let mut bytes = 0;
        for (_, dir, _) in layout.iter().filter(|(index, ..)| is_held(*index)) {
            bytes += shard::size_on_disk(dir).map_err(|source| OpenError::ListFiles { dir: dir.clone(), source })?;
        }
        let read_mode = memory.read_mode(bytes, other_bytes);
        // Only external directories need block checksums, because downloaded versions are already verified. A mapped
        // directory gets them only if it has no locators, which `Shard::open_external` decides.
        let verify_checksums = manifest.is_none() && matches!(read_mode, ReadMode::Cached(_));
        let options = OpenOptions { read_mode, verify_checksums, ..OpenOptions::default() };
        let mut all_shards = Vec::new();
        for (index, dir, slots) in layout {
            let open = || match manifest {
                Some(_) => Shard::open(&dir, &options),
                None => Shard::open_external(&dir, column_family, &options),
            };
            let failed = |source| match source {
                shard::Error::AmbiguousFamily { .. } => OpenError::ColumnFamily { reason: source },
                _ => OpenError::Shard { index, dir: dir.clone(), source },
            };
            let shard = is_held(index).then(open).transpose().map_err(failed)?;
            let is_nonblocking = AtomicBool::new(shard.as_ref().is_some_and(|shard| !shard.is_mapped()));
            let counted =
                manifest.as_ref().and_then(|manifest| Some(manifest.shards.get(usize::try_from(index).ok()?)?.keys));
            let keys = shard.as_ref().map_or(0, |shard| counted.unwrap_or_else(|| shard.keys()));
            all_shards.push(VersionShard {
                index,
                slots,
                shard,
                is_nonblocking,
                keys,
                by_slot: OnceLock::new(),
                counting: Mutex::new(()),
            });
        }
        let keys: u64 = all_shards.iter().map(VersionShard::keys).sum();
        let is_exact =
            manifest.is_some() || all_shards.iter().filter_map(VersionShard::shard).all(Shard::keys_are_exact);
        let exact_keys = if is_exact { OnceLock::from(keys) } else { OnceLock::new() };
        let (dir, counting, shadowed) = (dir.to_owned(), Mutex::new(()), OnceLock::new());
        let version = Self { manifest, dir, all_shards, keys, exact_keys, counting, bytes, shadowed };
        version.check_residency(|| ControlFlow::Continue(()));
        Ok(version)
    }

    /// Returns the version ID, or `None` for an external directory.
    pub fn id(&self) -> Option<&VersionId> {
        self.manifest.as_ref().map(|manifest| &manifest.version)
    }

    /// Returns the version ID as text, or `directory` for an external directory.
    pub fn label(&self) -> String {
        self.id().map_or_else(|| "directory".to_owned(), ToString::to_string)
    }

    pub fn manifest(&self) -> Option<&Arc<Manifest>> {
        self.manifest.as_ref()
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the number of keys in the shards that this server holds. This is an estimate until
    /// [`Version::is_counted`].
    pub fn keys(&self) -> u64 {
        self.exact_keys.get().copied().unwrap_or(self.keys)
    }

    /// Returns the exact number of keys in the shards that this server holds. Unless [`Version::is_counted`], this
    /// reads every record, or waits for another thread that is doing so.
    pub fn exact_keys(&self) -> Result<u64, shard::Error> {
        let _guard = (!self.is_counted()).then(|| self.counting.locked());
        if let Some(keys) = self.exact_keys.get() {
            return Ok(*keys);
        }
        let keys = self.shards().map(Shard::count_keys).sum::<Result<u64, _>>()?;
        Ok(*self.exact_keys.get_or_init(|| keys))
    }

    /// Returns whether the result of [`Version::exact_keys`] is already known.
    pub fn is_counted(&self) -> bool {
        self.exact_keys.get().is_some()
    }

    /// Returns the number of keys that clients cannot reach, because requests for them are routed to a dataset with a
    /// longer prefix.
    ///
    /// Calls `count` on first use and caches the result, as prefixes do not change while the server runs.
    pub fn shadowed(&self, count: impl FnOnce() -> Result<u64, shard::Error>) -> Result<u64, shard::Error> {
        match self.shadowed.get() {
            Some(shadowed) => Ok(*shadowed),
            None => count().map(|shadowed| *self.shadowed.get_or_init(|| shadowed)),
        }
    }

    /// Returns whether the result of [`Version::shadowed`] is already cached.
    pub fn is_shadowed_cached(&self) -> bool {
        self.shadowed.get().is_some()
    }

    /// Returns the size on disk of the shards that this server holds.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns all shards in hash slot order, including the shards that this server does not hold.
    pub fn all_shards(&self) -> &[VersionShard] {
        &self.all_shards
    }

    /// Returns the open shards.
    pub fn shards(&self) -> impl Iterator<Item = &Shard> {
        self.all_shards.iter().filter_map(VersionShard::shard)
    }

    /// Returns the shard that `key` belongs to. The key must include the dataset's prefix, which affects the hash slot.
    #[inline]
    pub fn shard_for(&self, key: &[u8]) -> &VersionShard {
        match &self.all_shards[..] {
            [only] => only,
            all_shards => {
                let slot = hash_slot(key);
                &all_shards[all_shards.partition_point(|entry| entry.slots.last < slot)]
            }
        }
    }

    /// Returns the shard that covers hash slot `slot`, followed by all later shards.
    pub fn shards_from(&self, slot: u16) -> &[VersionShard] {
        &self.all_shards[self.all_shards.partition_point(|entry| entry.slots.last < slot)..]
    }

    /// Measures how much of each memory-mapped shard is in the page cache, to decide whether event loops may read the
    /// shard directly. Returns `false` if any shard could not be measured.
    ///
    /// Call this periodically and after warming, because pages can be evicted. The check costs 1 to 2 ms of CPU per
    /// shard. `throttle` is called between steps and may sleep or cancel the check.
    pub fn check_residency(&self, mut throttle: impl FnMut() -> ControlFlow<()>) -> bool {
        let mut all_checked = true;
        for entry in &self.all_shards {
            let Some(shard) = entry.shard.as_ref().filter(|shard| shard.is_mapped()) else { continue };
            if shard.has_mapped_records() {
                entry.is_nonblocking.store(true, Ordering::Relaxed);
                continue;
            }
            // If the file system cannot report residency, assume that the shard is resident.
            let resident = shard.resident_fraction(&mut throttle);
            let resident = resident.map(|fraction| fraction.is_none_or(|it| it >= MIN_RESIDENT_FRACTION));
            all_checked &= resident.is_ok();
            entry.is_nonblocking.store(resident.unwrap_or(false), Ordering::Relaxed);
        }
        all_checked
    }

    /// Maps the records of the shards that [`Version::check_residency`] found resident, and returns whether all of them
    /// are now mapped. See [`Shard::map_records`].
    pub fn map_records(&self, mut throttle: impl FnMut() -> ControlFlow<()>) -> bool {
        let resident = self.all_shards.iter().filter(|entry| entry.is_in_memory()).filter_map(VersionShard::shard);
        let unmapped = resident.filter(|shard| shard.locator_bytes() > 0 && !shard.has_mapped_records());
        unmapped.filter(|shard| !shard.map_records(&mut throttle)).count() == 0
    }
}

impl VersionShard {
    pub fn index(&self) -> u32 {
        self.index
    }

    pub fn slots(&self) -> SlotRange {
        self.slots
    }

    pub fn shard(&self) -> Option<&Shard> {
        self.shard.as_ref()
    }

    /// Returns the number of keys, or 0 if this server does not hold the shard.
    pub fn keys(&self) -> u64 {
        self.keys
    }

    /// Counts the keys in a hash slot, skipping keys that `is_counted` rejects. Keys are hashed with `prefix`
    /// prepended.
    ///
    /// The first call scans every key and may take minutes. The counts are then cached, so `prefix` and `is_counted`
    /// must be the same in every call. Returns `None` while another thread is scanning.
    pub fn keys_in_slot(
        &self,
        prefix: &[u8],
        slot: u16,
        is_counted: impl Fn(&[u8]) -> bool,
    ) -> Result<Option<u64>, shard::Error> {
        let Some(shard) = &self.shard else { return Ok(Some(0)) };
        let lookup = |counts: &[u32]| Ok(counts.get(usize::from(slot)).copied().map(u64::from));
        if let Some(counts) = self.by_slot.get() {
            return lookup(counts);
        }
        let _guard = match self.counting.try_lock() {
            Ok(guard) => guard,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => return Ok(None),
        };
        if let Some(counts) = self.by_slot.get() {
            return lookup(counts); // another thread just finished counting
        }
        let mut counts = vec![0_u32; usize::from(HASH_SLOTS)];
        let mut full_key = prefix.to_vec();
        let _flow = shard.scan_checked(|key, _| {
            if !is_counted(key) {
                return ControlFlow::Continue(());
            }
            full_key.truncate(prefix.len());
            full_key.extend_from_slice(key);
            let count = &mut counts[usize::from(hash_slot(&full_key))];
            *count = count.saturating_add(1);
            ControlFlow::Continue(())
        })?;
        lookup(self.by_slot.get_or_init(|| counts.into()))
    }

    /// Returns whether the shard is mapped and resident, so that an event loop can serve any read from it.
    #[inline]
    pub fn is_in_memory(&self) -> bool {
        self.is_nonblocking.load(Ordering::Relaxed) && self.shard.as_ref().is_some_and(Shard::is_mapped)
    }
}

/// Reads the stored key `key`, unless the read is expected to block on the disk.
#[inline]
pub(crate) fn get_nonblocking<R>(
    entry: &VersionShard,
    shard: &Shard,
    key: &[u8],
    read: impl FnOnce(Option<&[u8]>) -> R,
) -> Result<InMemory<R>, shard::Error> {
    if !entry.is_nonblocking.load(Ordering::Relaxed) {
        return Ok(InMemory::MayNeedDisk);
    }
    shard.get_in_memory(key, read)
}

/// Returns the index, directory and hash slots of each shard.
fn shard_layout(dir: &Path, manifest: Option<&Manifest>) -> Result<Vec<(u32, PathBuf, SlotRange)>, OpenError> {
    let Some(manifest) = manifest else { return Ok(vec![(0, dir.to_owned(), SlotRange::ALL)]) };
    let mut layout = Vec::new();
    let mut next_slot = 0;
    for (index, shard) in (0..).zip(&manifest.shards) {
        let SlotRange { first, last } = shard.slots;
        if first != next_slot || last < first {
            return Err(OpenError::Slots { dir: dir.to_owned() });
        }
        next_slot = last + 1;
        layout.push((index, dir.join(format!("shard-{index:04}")), shard.slots));
    }
    if next_slot != HASH_SLOTS {
        return Err(OpenError::Slots { dir: dir.to_owned() });
    }
    Ok(layout)
}
