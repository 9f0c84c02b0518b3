//! Changes to the settings of a corpus, with their defaults and validation.

use std::collections::BTreeSet;

use crate::{
    ArchiveLimits, CorpusSpec, DEFAULT_CONTAINER_BYTES, DatasetRoles, EventSource, HostPattern, IndexSpec,
    MAX_DATASETS, MAX_GATING_RULESETS, Name, ReadBudget,
};

const DEFAULT_MAX_FILE_BYTES: u64 = 512 << 20;
const DEFAULT_LISTING_INTERVAL_MS: u64 = 5_000;
const MIN_LISTING_INTERVAL_MS: u64 = 100;
const MAX_PATTERNS: usize = 64;
const MAX_PATTERN_BYTES: usize = 256;

/// A change to the settings of a corpus. A field that is `None` keeps the current value.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CorpusPatch {
    /// 0 selects the default, 512 MiB.
    pub max_file_bytes: Option<u64>,
    /// See [`ArchiveLimits::max_container_bytes`]. 0 turns it off.
    pub max_container_bytes: Option<u64>,
    /// See [`ArchiveLimits::scan_large_files`]. Turning it on gives a corpus without a container size limit the default.
    pub scan_large_files: Option<bool>,
    /// Asks the leader to give a new corpus the default container size limit. [`Self::apply`] ignores it.
    pub default_containers: bool,
    /// See [`CorpusSpec::effective_interval_ms`].
    pub listing_interval_ms: Option<u64>,
    pub datasets: Option<Vec<Name>>,
    /// Replaces all roles. With `None`, the datasets that remain keep theirs.
    pub dataset_roles: Option<DatasetRoles>,
    pub include: Option<Vec<String>>,
    pub exclude: Option<Vec<String>>,
    pub archives: Option<ArchivePatch>,
    pub adaptive_listing: Option<bool>,
    /// `Some(None)` turns events off.
    pub events: Option<Option<EventSource>>,
    /// 0 turns the content index off.
    pub index_percent: Option<u32>,
    pub no_compaction: Option<bool>,
    pub all_hashes: Option<bool>,
    /// `Some(None)` removes the budget.
    pub read_budget: Option<Option<ReadBudget>>,
    /// `Some(None)` removes the pattern.
    pub host_pattern: Option<Option<HostPattern>>,
    pub gating_rulesets: Option<Vec<Name>>,
}

/// A change to the archive setting of a corpus.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ArchivePatch {
    Off,
    /// Opens archives. A limit of 0 keeps the current limit, or selects the default if archives were off.
    ///
    /// The settings for containers and large files are ignored, because [`CorpusPatch`] has fields for them.
    On(ArchiveLimits),
}

impl CorpusSpec {
    /// Highest allowed value of `max_file_bytes`. libyara uses 31-bit offsets in places, so it would scan larger files
    /// only partly.
    pub const MAX_FILE_BYTES: u64 = 2_000_000_000;

    /// Returns the default settings for a new corpus at `url`.
    pub fn new(url: String) -> Self {
        Self {
            url,
            max_file_bytes: DEFAULT_MAX_FILE_BYTES,
            listing_interval_ms: DEFAULT_LISTING_INTERVAL_MS,
            archives: Some(ArchiveLimits::DEFAULT),
            adaptive_listing: true,
            all_hashes: true,
            ..Self::default()
        }
    }

    /// Returns the listing interval that is stored for a requested one: 5s for 0, and otherwise at least 100 ms.
    pub fn effective_interval_ms(requested: u64) -> u64 {
        if requested == 0 { DEFAULT_LISTING_INTERVAL_MS } else { requested.max(MIN_LISTING_INTERVAL_MS) }
    }
}

impl CorpusPatch {
    /// Returns `spec` with this patch applied, or a message for the user if a new value is invalid.
    ///
    /// Values that the patch keeps are not validated, because an earlier release may have allowed more.
    pub fn apply(self, spec: CorpusSpec) -> Result<CorpusSpec, String> {
        if let Some(Some(source)) = &self.events {
            source.check(&spec.url)?;
        }
        let archives = self.archives.map_or(Ok(spec.archives), |patch| patch.apply(spec.archives))?;
        let archives = self.max_container_bytes.map_or(Ok(archives), |bytes| with_container_limit(archives, bytes))?;
        if self.scan_large_files == Some(true) && (archives.is_none() || self.max_container_bytes == Some(0)) {
            return Err("scanning large files requires archives and a container size limit".to_owned());
        }
        let datasets = self.datasets.map_or(Ok(spec.datasets), datasets)?;
        if let Some(name) = self.dataset_roles.iter().flat_map(DatasetRoles::keys).find(|name| !datasets.contains(name))
        {
            return Err(format!("dataset {name} has a role, but is not one of the corpus's datasets"));
        }
        let mut dataset_roles = self.dataset_roles.unwrap_or(spec.dataset_roles);
        dataset_roles.retain(|name, _| datasets.contains(name));
        Ok(CorpusSpec {
            url: spec.url,
            max_file_bytes: self.max_file_bytes.map_or(Ok(spec.max_file_bytes), file_limit)?,
            listing_interval_ms: self
                .listing_interval_ms
                .map_or(spec.listing_interval_ms, CorpusSpec::effective_interval_ms),
            datasets,
            dataset_roles,
            include: self.include.map_or(Ok(spec.include), |new| patterns("include", new))?,
            exclude: self.exclude.map_or(Ok(spec.exclude), |new| patterns("exclude", new))?,
            archives: archives.map(|limits| with_large_files(limits, self.scan_large_files)),
            adaptive_listing: self.adaptive_listing.unwrap_or(spec.adaptive_listing),
            events: self.events.unwrap_or(spec.events),
            index: self.index_percent.map_or(Ok(spec.index), index)?,
            no_compaction: self.no_compaction.unwrap_or(spec.no_compaction),
            all_hashes: self.all_hashes.unwrap_or(spec.all_hashes),
            read_budget: self.read_budget.unwrap_or(spec.read_budget),
            host_pattern: self.host_pattern.unwrap_or(spec.host_pattern),
            gating_rulesets: self.gating_rulesets.map_or(Ok(spec.gating_rulesets), gating_rulesets)?,
        })
    }
}

impl ArchivePatch {
    fn apply(self, current: Option<ArchiveLimits>) -> Result<Option<ArchiveLimits>, String> {
        fn limit<T: Copy + Into<u64>>(field: &str, new: T, current: T, max: T) -> Result<T, String> {
            match (new.into(), max.into()) {
                (0, _) => Ok(current),
                (number, max) if number > max => Err(format!("{field} must be at most {max}")),
                _ => Ok(new),
            }
        }
        let Self::On(new) = self else { return Ok(None) };
        let (old, max) = (current.unwrap_or_default(), ArchiveLimits::MAX);
        Ok(Some(ArchiveLimits {
            max_depth: limit("max_depth", new.max_depth, old.max_depth, max.max_depth)?,
            max_members: limit("max_members", new.max_members, old.max_members, max.max_members)?,
            max_total_bytes: limit("max_total_bytes", new.max_total_bytes, old.max_total_bytes, max.max_total_bytes)?,
            max_container_bytes: old.max_container_bytes,
            scan_large_files: old.scan_large_files,
        }))
    }
}

fn with_container_limit(archives: Option<ArchiveLimits>, bytes: u64) -> Result<Option<ArchiveLimits>, String> {
    const MAX: u64 = ArchiveLimits::MAX.max_container_bytes;
    if bytes > MAX {
        return Err(format!("max_container_bytes must be at most {MAX}"));
    }
    if bytes > 0 && archives.is_none() {
        return Err("a container size limit requires archives; turn them on too".to_owned());
    }
    Ok(archives.map(|limits| ArchiveLimits { max_container_bytes: bytes, ..limits }))
}

/// Changes the setting for large files, and keeps it on only together with a container size limit.
fn with_large_files(mut limits: ArchiveLimits, wanted: Option<bool>) -> ArchiveLimits {
    if wanted == Some(true) && limits.max_container_bytes == 0 {
        limits.max_container_bytes = DEFAULT_CONTAINER_BYTES;
    }
    limits.scan_large_files = wanted.unwrap_or(limits.scan_large_files) && limits.max_container_bytes > 0;
    limits
}

fn file_limit(bytes: u64) -> Result<u64, String> {
    const MAX: u64 = CorpusSpec::MAX_FILE_BYTES;
    match bytes {
        0 => Ok(DEFAULT_MAX_FILE_BYTES),
        1..=MAX => Ok(bytes),
        _ => Err(format!("files of more than {MAX} bytes cannot be scanned; choose a smaller limit")),
    }
}

fn datasets(names: Vec<Name>) -> Result<Vec<Name>, String> {
    if names.len() > MAX_DATASETS || names.iter().collect::<BTreeSet<_>>().len() < names.len() {
        return Err(format!("a corpus names at most {MAX_DATASETS} datasets, each once"));
    }
    Ok(names)
}

fn gating_rulesets(names: Vec<Name>) -> Result<Vec<Name>, String> {
    let names = BTreeSet::from_iter(names);
    if names.len() > MAX_GATING_RULESETS {
        return Err(format!("a corpus can have at most {MAX_GATING_RULESETS} gating rulesets"));
    }
    Ok(Vec::from_iter(names))
}

fn patterns(field: &str, patterns: Vec<String>) -> Result<Vec<String>, String> {
    if patterns.len() > MAX_PATTERNS || patterns.iter().any(|it| !(1..=MAX_PATTERN_BYTES).contains(&it.len())) {
        return Err(format!("{field} accepts at most {MAX_PATTERNS} patterns of 1 to {MAX_PATTERN_BYTES} bytes"));
    }
    Ok(patterns)
}

fn index(percent: u32) -> Result<Option<IndexSpec>, String> {
    (percent > 0).then(|| IndexSpec::new(percent)).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn depth(max_depth: u32) -> Option<ArchivePatch> {
        Some(ArchivePatch::On(ArchiveLimits {
            max_depth,
            max_members: 0,
            max_total_bytes: 0,
            max_container_bytes: 0,
            scan_large_files: false,
        }))
    }

    #[test]
    fn omitted_settings_are_kept_without_validation() {
        let limits = ArchiveLimits { max_members: 7, max_container_bytes: 9, ..ArchiveLimits::DEFAULT };
        let spec = CorpusSpec { max_file_bytes: u64::MAX, archives: Some(limits), ..CorpusSpec::default() };
        let deeper = CorpusPatch { archives: depth(64), ..CorpusPatch::default() }.apply(spec.clone());
        assert_eq!(deeper, Ok(CorpusSpec { archives: Some(ArchiveLimits { max_depth: 64, ..limits }), ..spec }));
    }

    #[test]
    fn large_files_are_scanned_only_with_a_container_limit() {
        let apply = |spec: &CorpusSpec, scan_large_files, max_container_bytes| {
            CorpusPatch { scan_large_files, max_container_bytes, ..CorpusPatch::default() }.apply(spec.clone())
        };
        let off = CorpusSpec::new(String::new());
        let on = apply(&off, Some(true), None).unwrap();
        assert_eq!((on.scans_large_files(), on.max_container_bytes()), (true, DEFAULT_CONTAINER_BYTES));
        assert!(apply(&on, None, Some(9)).unwrap().scans_large_files());
        assert!(!apply(&on, Some(false), None).unwrap().scans_large_files());
        assert_eq!(apply(&on, None, Some(0)).unwrap(), off);
        assert!(apply(&off, Some(true), Some(0)).is_err());
        assert!(apply(&CorpusSpec::default(), Some(true), None).is_err());
    }

    #[test]
    fn dataset_keeps_its_role_until_it_is_removed_or_the_roles_are_replaced() {
        let [first, second] = ["first", "second"].map(|name| Name::new(name).unwrap());
        let roles = DatasetRoles::from([(first.clone(), crate::DatasetRole::Good)]);
        let spec = CorpusSpec { datasets: vec![first.clone()], dataset_roles: roles.clone(), ..CorpusSpec::default() };
        let roles_after = |datasets: &[&Name], dataset_roles| {
            let datasets = Some(datasets.iter().copied().cloned().collect());
            let patch = CorpusPatch { datasets, dataset_roles, ..CorpusPatch::default() };
            patch.apply(spec.clone()).map(|spec| spec.dataset_roles)
        };
        assert_eq!(roles_after(&[&second, &first], None), Ok(roles.clone()));
        assert_eq!(roles_after(&[&second], None), Ok(DatasetRoles::new()));
        assert_eq!(roles_after(&[&first], Some(DatasetRoles::new())), Ok(DatasetRoles::new()));
        assert!(roles_after(&[&second], Some(roles)).unwrap_err().contains("dataset first has a role"));
    }

    #[test]
    fn zero_selects_the_default() {
        let patch = CorpusPatch {
            max_file_bytes: Some(0),
            listing_interval_ms: Some(0),
            archives: depth(0),
            adaptive_listing: Some(true),
            all_hashes: Some(true),
            ..CorpusPatch::default()
        };
        assert_eq!(patch.apply(CorpusSpec::default()), Ok(CorpusSpec::new(String::new())));
        assert_eq!([0, 1, 101].map(CorpusSpec::effective_interval_ms), [5_000, 100, 101]);
    }

    #[test]
    fn invalid_values_are_rejected() {
        let empty = CorpusPatch::default;
        let names = |count| (0..count).map(|number| Name::new(format!("set-{number}")).unwrap()).collect::<Vec<_>>();
        for (patch, expected) in [
            (CorpusPatch { max_file_bytes: Some(2_000_000_001), ..empty() }, "choose a smaller limit"),
            (CorpusPatch { datasets: Some(names(17)), ..empty() }, "at most 16 datasets"),
            (CorpusPatch { datasets: Some([names(1), names(1)].concat()), ..empty() }, "each once"),
            (CorpusPatch { gating_rulesets: Some(names(17)), ..empty() }, "at most 16 gating rulesets"),
            (CorpusPatch { include: Some(vec![String::new()]), ..empty() }, "include accepts"),
            (CorpusPatch { exclude: Some(vec!["*".to_owned(); 65]), ..empty() }, "exclude accepts"),
            (CorpusPatch { archives: depth(65), ..empty() }, "max_depth must be at most 64"),
            (CorpusPatch { events: Some(Some(EventSource::Inotify)), ..empty() }, "only directories"),
            (CorpusPatch { max_container_bytes: Some(2 << 40), ..empty() }, "max_container_bytes must be at most"),
            (
                CorpusPatch { max_container_bytes: Some(1), archives: Some(ArchivePatch::Off), ..empty() },
                "requires archives",
            ),
            (CorpusPatch { index_percent: Some(9), ..empty() }, "2 to 8 percent"),
        ] {
            let error = patch.apply(CorpusSpec::new("s3://samples".to_owned())).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
