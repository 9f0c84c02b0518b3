//! Validated forms of the scan job messages.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use corpus::{GlobFilter, ManifestScope};
use protocol::{ConvertError, v1};
use types::{
    ArchiveLimits, CorpusKey, Digest, Exception, FileOrdinal, IdentityLevel, LeaseId, RulesetId, RulesetKey,
    RulesetVersion, SegmentArchives, SegmentDescriptor, SegmentOrdinal,
};

use super::{CorpusDatasets, lineage::Lineage, values::ValuesRequest};

/// A validated scan job.
#[derive(Clone, Debug)]
pub struct ScanJob {
    pub lease: LeaseId,
    pub corpus: Corpus,
    pub ordinal: SegmentOrdinal,
    pub segment: SegmentDescriptor,
    pub targets: Vec<Target>,
    /// The files that are known to have been deleted or changed.
    pub gone: BTreeSet<FileOrdinal>,
    /// Format of the segment's content index, or 0 if it has none.
    pub index_format: u32,
    /// The level that the leader has recorded for the segment's identities.
    pub identity_level: IdentityLevel,
    /// The manifests that the segment's files may have had before a repair.
    pub predecessor_manifests: Vec<Digest>,
    /// The storage keys of the findings that the segment's files had before a repair or a change.
    pub predecessor_findings: Vec<String>,
    /// The key for [`super::false_negatives::Cache`].
    pub results_epoch: Vec<u8>,
    /// Whether a file may get the result of an identical one.
    pub may_reuse_results: bool,
    /// Whether the job is part of a rescan of all files.
    pub is_full_rescan: bool,
    /// The revision of the datasets' recorded versions. `None` if no values are tracked.
    pub datasets_revision: Option<u64>,
}

#[derive(Clone, Debug)]
pub struct Corpus {
    pub id: types::CorpusId,
    pub key: CorpusKey,
    pub url: String,
    pub scope: ManifestScope,
    /// The URL prefixes that the corpus must stay within: its allowed prefix and, if an analyst added the corpus, the
    /// location approved for analysts.
    pub approved_urls: Vec<String>,
    pub max_file_bytes: u64,
    /// `None` if archives are not opened.
    pub archives: Option<ArchiveLimits>,
    /// Size of the content index as a percentage of the files' size. `None` if the corpus has no index.
    pub index_percent: Option<u8>,
    /// The level that each segment's identities should have. At [`IdentityLevel::NONE`], none may be written.
    pub identity_level: IdentityLevel,
    pub datasets: CorpusDatasets,
    /// Include and exclude patterns.
    pub patterns: GlobFilter,
    /// Mounts recorded by the last complete listing, root first.
    pub mounts: Vec<types::Mount>,
    /// Whether the files have verdicts.
    pub is_gated: bool,
    /// Locations of the cluster's backups, which listings and look-ups skip.
    pub backup_urls: Vec<String>,
}

/// One ruleset version to scan with.
#[derive(Clone, Debug)]
pub struct Target {
    pub id: RulesetId,
    pub key: RulesetKey,
    pub from: Option<Version>,
    pub to: Version,
    /// The versions before `to` that earlier findings may have to follow, ascending. It may omit `from`.
    pub earlier_versions: Vec<Version>,
    /// The successors of the rules of `from`. It is empty until it is loaded, and then decides which rules run.
    pub lineage: Arc<Lineage>,
    /// The location of the findings for version `from`: the ruleset version and lease ID in their storage key.
    pub prior: Option<(RulesetVersion, LeaseId)>,
    /// Number of `prior` findings, or 0 if the job must write its findings even if they are unchanged.
    pub prior_findings: u32,
    /// Whether the scan that wrote the `prior` findings also wrote a list of failed rules.
    pub prior_has_rule_failures: bool,
    /// Files without a complete result from the previous ruleset version. These files are scanned with all rules, not
    /// just the new rules.
    pub excepted: BTreeSet<FileOrdinal>,
    /// The outcomes of files that could not be scanned with the previous ruleset version. Each outcome is copied to the
    /// new result, unless its file is scanned again.
    pub kept: BTreeMap<FileOrdinal, Exception>,
    /// The segment's archive statistics from the previous version.
    pub archives: SegmentArchives,
    /// The number of UPX-packed programs that earlier scans found in each file. It holds unless the file is scanned.
    pub packed: BTreeMap<FileOrdinal, u32>,
    pub disabled: rules::Disabled,
    /// Whether a read plan withholds some rules of `to` from this scan.
    pub is_partial: bool,
    /// As `is_partial`, for the scan that wrote the `prior` findings.
    pub was_partial: bool,
    pub is_query: bool,
    pub lifecycle: LifecycleFlags,
    /// `None` if the leader tracks no dataset values for the corpus.
    pub values: Option<ValuesRequest>,
}

/// Controls how a scan's findings are compared with those of their files' earlier versions.
#[derive(Clone, Copy, Debug, Default)]
pub struct LifecycleFlags {
    /// Whether the leader accepts comparisons.
    pub compares: bool,
    /// Whether the hunt has ended entries that a file may continue.
    pub has_endings: bool,
    /// Whether the listing that stored the segment also reported the entries that it replaces.
    pub is_tracked: bool,
    /// Whether the segment is scanned because its files are new.
    pub is_fresh: bool,
    /// Whether a finding may inherit its ID from a renamed rule, or from that for another hash of the same content.
    pub follows_renames: bool,
    /// Whether a new finding may be one that a version has ended.
    pub may_restore: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Version {
    pub number: RulesetVersion,
    pub digest: Digest,
}

impl ScanJob {
    pub fn from_wire(lease: LeaseId, job: v1::ScanJob) -> Result<Self, ConvertError> {
        let v1::ScanJob {
            corpus,
            segment,
            targets,
            gone,
            index_format,
            identity_level,
            predecessors,
            results_epoch,
            may_reuse_results,
            is_full_rescan,
            recorded_datasets,
        } = job;
        let v1::Predecessors { manifests, findings_keys } = predecessors.unwrap_or_default();
        let digest = |manifest| v1::Segment { manifest, ..v1::Segment::default() }.manifest();
        let segment = segment.ok_or_else(ConvertError::missing("segment"))?;
        let mut corpus = Corpus::from_wire(corpus.ok_or_else(ConvertError::missing("corpus"))?)?;
        for v1::RecordedDataset { dataset, version } in recorded_datasets.iter().flat_map(|all| &all.datasets) {
            let name = dataset.parse().map_err(|source| ConvertError::Name { field: "recorded_datasets", source })?;
            corpus.datasets.recorded.insert(name, version.clone());
        }
        Ok(Self {
            lease,
            corpus,
            ordinal: SegmentOrdinal(segment.ordinal),
            segment: segment.descriptor()?,
            targets: targets.into_iter().map(Target::from_wire).collect::<Result<_, _>>()?,
            gone: gone.into_iter().map(FileOrdinal).collect(),
            index_format,
            identity_level: IdentityLevel(identity_level),
            predecessor_manifests: manifests.into_iter().map(digest).collect::<Result<_, _>>()?,
            predecessor_findings: findings_keys,
            results_epoch,
            may_reuse_results,
            is_full_rescan,
            datasets_revision: recorded_datasets.map(|recorded| recorded.revision),
        })
    }
}

impl Corpus {
    /// Returns the size of the largest file that may be opened.
    pub fn max_stored_bytes(&self) -> u64 {
        self.archives.map_or(self.max_file_bytes, |limits| limits.max_stored_bytes(self.max_file_bytes))
    }

    /// Returns the sizes at which a file is opened only if it is a container. The range may be empty.
    pub fn oversized(&self) -> std::ops::RangeInclusive<u64> {
        self.max_file_bytes.saturating_add(1)..=self.max_stored_bytes()
    }

    pub fn from_wire(corpus: v1::CorpusRef) -> Result<Self, ConvertError> {
        let v1::CorpusRef {
            id,
            key,
            url,
            max_file_bytes,
            datasets,
            include,
            exclude,
            mounts,
            approved_url,
            second_approved_url,
            archives,
            index_percent,
            identity_level,
            backoff: _,
            created_at_ms,
            is_gated,
            dataset_roles,
            backup_urls,
        } = corpus;
        let index_percent = u8::try_from(index_percent).ok().filter(|percent| *percent > 0);
        let archives = archives.map(TryInto::try_into).transpose()?;
        let approved_urls = [approved_url, second_approved_url].into_iter().filter(|url| !url.is_empty()).collect();
        let key = key.ok_or_else(ConvertError::missing("corpus.key"))?.try_into()?;
        let datasets = CorpusDatasets {
            names: protocol::names("corpus.datasets", datasets)?,
            roles: dataset_roles.unwrap_or_default().to_roles()?,
            recorded: BTreeMap::new(),
        };
        let patterns = GlobFilter::new(&include, &exclude);
        let mounts = mounts.into_iter().map(Into::into).collect();
        Ok(Self {
            id: types::CorpusId(id),
            scope: ManifestScope::new(&key, &url, types::Timestamp(created_at_ms)),
            key,
            url,
            approved_urls,
            max_file_bytes,
            archives,
            index_percent,
            identity_level: IdentityLevel(identity_level),
            datasets,
            patterns,
            mounts,
            is_gated,
            backup_urls,
        })
    }
}

impl Target {
    pub fn from_wire(target: v1::ScanTarget) -> Result<Self, ConvertError> {
        let v1::ScanTarget {
            ruleset_id,
            ruleset,
            from,
            to,
            prior,
            prior_findings,
            prior_has_gaps: prior_has_rule_failures,
            excepted,
            archives,
            kept,
            disabled,
            disabled_before,
            from_before_enabling,
            is_partial,
            was_partial,
            compares,
            has_endings,
            is_tracked,
            is_fresh,
            follows_renames,
            is_query,
            packed,
            values,
            earlier_versions,
            may_restore,
        } = target;
        let prior = prior.map(|v1::FindingsRef { version, lease }| {
            let lease = lease.ok_or_else(ConvertError::missing("prior.lease"))?;
            Ok((RulesetVersion(version), lease.into()))
        });
        Ok(Self {
            id: RulesetId(ruleset_id),
            key: ruleset.ok_or_else(ConvertError::missing("ruleset"))?.try_into()?,
            from: from.or(from_before_enabling).map(|version| Version::from_wire(&version)).transpose()?,
            to: Version::from_wire(&to.ok_or_else(ConvertError::missing("to"))?)?,
            earlier_versions: earlier_versions.iter().map(Version::from_wire).collect::<Result<_, _>>()?,
            lineage: Arc::default(),
            prior: prior.transpose()?,
            prior_findings,
            prior_has_rule_failures,
            excepted: excepted.into_iter().map(FileOrdinal).collect(),
            kept: kept.iter().map(<(FileOrdinal, Exception)>::try_from).collect::<Result<_, _>>()?,
            archives: archives.unwrap_or_default().try_into()?,
            packed: packed.into_iter().map(<(FileOrdinal, u32)>::from).collect(),
            is_partial,
            was_partial,
            is_query,
            lifecycle: LifecycleFlags { compares, has_endings, is_tracked, is_fresh, follows_renames, may_restore },
            values: values.as_ref().map(ValuesRequest::from_wire).transpose()?,
            disabled: rules::Disabled {
                from: disabled_before.into_iter().collect(),
                to: disabled.into_iter().collect(),
            },
        })
    }
}

impl Version {
    fn from_wire(version: &v1::VersionRef) -> Result<Self, ConvertError> {
        Ok(Self { number: RulesetVersion(version.number), digest: version.digest()? })
    }
}
