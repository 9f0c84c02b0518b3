//! The settings of a Corpus.

use crd::{Archives, CorpusSpec, EventSourceKind, bytes_of, manifest::ValidationError};
use protocol::corpus_settings::check_gating;
use types::{
    ArchiveLimits, ArchivePatch, CorpusPatch, DEFAULT_CONTAINER_BYTES, DatasetDeclaration, EventSource, HostPattern,
    Name, ReadBudget,
};

use crate::in_field;

/// Returns the patch that applies the spec. An omitted field turns its setting off, except `archives` and `allHashes`.
pub fn patch(spec: &CorpusSpec) -> Result<CorpusPatch, String> {
    fn field<T>(name: &str, value: Result<T, impl std::fmt::Display>) -> Result<Option<T>, String> {
        value.map(Some).map_err(|error| format!("spec.{name}: {error}"))
    }
    let names = |names: &[String]| names.iter().map(|name| name.parse::<Name>()).collect::<Result<Vec<_>, _>>();
    let bytes = bytes_of(&spec.max_file_size).and_then(|bytes| u64::try_from(bytes).ok());
    let interval = spec.listing_interval.duration().map(|it| u64::try_from(it.as_millis()).unwrap_or(u64::MAX));
    let archives = spec.archives.as_ref().map(archive_patch).transpose()?;
    let declarations: Result<Vec<DatasetDeclaration>, _> = spec.datasets.iter().map(|entry| entry.parse()).collect();
    let (datasets, dataset_roles) = field("datasets", declarations)?.as_deref().map(DatasetDeclaration::split).unzip();
    Ok(CorpusPatch {
        max_file_bytes: field("maxFileSize", bytes.ok_or("not a valid size"))?,
        max_container_bytes: match archives {
            Some(ArchivePatch::On(limits)) => Some(limits.max_container_bytes),
            Some(ArchivePatch::Off) | None => None,
        },
        scan_large_files: match archives {
            Some(ArchivePatch::On(limits)) => Some(limits.scan_large_files),
            Some(ArchivePatch::Off) | None => None,
        },
        default_containers: false,
        listing_interval_ms: field("listingInterval", interval)?,
        datasets,
        dataset_roles,
        include: Some(spec.include.clone()),
        exclude: Some(spec.exclude.clone()),
        archives,
        adaptive_listing: Some(spec.is_listing_adaptive()),
        events: Some(spec.events.as_ref().map(|events| match events.source {
            EventSourceKind::Webhook => EventSource::Webhook,
            EventSourceKind::Sqs => EventSource::Sqs { queue_url: events.queue_url.clone().unwrap_or_default() },
        })),
        index_percent: Some(spec.index.as_ref().map_or(0, |index| index.percent.unsigned_abs())),
        no_compaction: Some(!spec.compaction),
        all_hashes: spec.all_hashes,
        read_budget: field("readBudget", ReadBudget::parse_setting(spec.read_budget.as_deref().unwrap_or("")))?,
        host_pattern: field("hostPattern", HostPattern::parse_setting(spec.host_pattern.as_deref().unwrap_or("")))?,
        gating_rulesets: field("gatingRulesets", names(&spec.gating_rulesets))?,
    })
}

fn archive_patch(archives: &Archives) -> Result<ArchivePatch, String> {
    // Reject 0, which stands for an omitted limit.
    fn positive<T: TryFrom<u128>>(field: &str, value: Option<u128>) -> Result<T, String> {
        let value = value.filter(|value| *value > 0).and_then(|value| value.try_into().ok());
        value.ok_or_else(|| format!("spec.archives.{field} is out of range"))
    }
    let Archives { enabled, max_depth, max_members, max_total_size, max_container_size, scan_large_files } = archives;
    let default_container_bytes = if *scan_large_files { DEFAULT_CONTAINER_BYTES } else { 0 };
    let limits = ArchiveLimits {
        max_depth: positive("maxDepth", u128::try_from(*max_depth).ok())?,
        max_members: positive("maxMembers", u128::try_from(*max_members).ok())?,
        max_total_bytes: positive("maxTotalSize", bytes_of(max_total_size))?,
        max_container_bytes: max_container_size
            .as_ref()
            .map_or(Ok(default_container_bytes), |size| positive("maxContainerSize", bytes_of(size)))?,
        scan_large_files: *scan_large_files,
    };
    Ok(if *enabled { ArchivePatch::On(limits) } else { ArchivePatch::Off })
}

pub(crate) fn check(spec: &CorpusSpec) -> Result<(), ValidationError> {
    // The messages of `patch` start with their field.
    let patch = patch(spec).map_err(in_field(""))?;
    if let Some(Some(events)) = &patch.events {
        events.check(&spec.url).map_err(in_field("spec.events"))?;
    }
    let settings = patch.apply(types::CorpusSpec::new(spec.url.clone())).map_err(in_field("spec"))?;
    check_gating(&settings).map_err(in_field("spec.gatingRulesets"))
}
