//! Lists, adds, changes and removes corpora.

mod types;

use ::types::{ArchiveLimits, ArchivePatch, CorpusPatch, HostPattern, Name, ReadBudget};
use axum::http::StatusCode;
use client::{Cluster, corpora::Saved, datasets::DatasetStatus, names, unreadable::UnreadablePath};
use protocol::v1;
use serde::Deserialize;
use url::Url;
use utoipa::IntoParams;
use utoipa_axum::{router::OpenApiRouter, routes};

pub(super) use self::types::SkippedEntries;
use self::types::{
    AcknowledgeUnscanned, AcknowledgedUnscanned, Corpus, CorpusArchives, CorpusDiscovery, CorpusEventSource,
    CorpusEvents, DeletedCorpus, PutCorpus, UpdateCorpus,
};
use super::common::non_empty;
use crate::{ApiError, AppState, Json, Page, Path, Scope, Time};

const MAX_URL_CHARS: usize = 4096;
/// The largest integer that every JSON client represents exactly.
const MAX_COUNT: u64 = (1 << 53) - 1;
const LISTING_INTERVALS_MS: std::ops::RangeInclusive<u64> = 100..=365 * 24 * 60 * 60 * 1000;

pub(super) fn routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::new().routes(routes!(list)).routes(routes!(get, put, update, delete)).routes(routes!(acknowledge))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct CorpusPath {
    /// The name of the corpus.
    #[param(value_type = String, example = "samples")]
    pub(super) name: Name,
}

/// List corpora
///
/// Returns the tenant's corpora, sorted by name.
#[utoipa::path(get, path = "/tenants/{tenant}/corpora", operation_id = "list_corpora", tag = "corpora",
    responses((status = 200, description = "The corpora", body = Page<Corpus>)))]
async fn list(scope: Scope) -> Result<Json<Page<Corpus>>, ApiError> {
    let mut corpora: Vec<_> = scope.cluster().corpora().await?.into_iter().map(Corpus::from).collect();
    corpora.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(Json(Page::all(corpora)))
}

/// Get a corpus
#[utoipa::path(get, path = "/tenants/{tenant}/corpora/{name}", operation_id = "get_corpus", tag = "corpora",
    params(CorpusPath),
    responses(
        (status = 200, description = "The corpus", body = Corpus),
        (status = 404, description = "There is no such corpus"),
    ))]
async fn get(scope: Scope, Path(CorpusPath { name }): Path<CorpusPath>) -> Result<Json<Corpus>, ApiError> {
    Ok(Json(find(scope.cluster(), &name).await?.ok_or(client::Error::NoSuchCorpus(name))?))
}

/// Add a corpus or change its settings
///
/// Workers list the location periodically, and every ruleset that hunts in the corpus scans its files. An analyst can
/// only use an approved location. If workers cannot read the location, the corpus gets a `listing_error`.
#[utoipa::path(put, path = "/tenants/{tenant}/corpora/{name}", operation_id = "put_corpus", tag = "corpora",
    params(CorpusPath), request_body = PutCorpus,
    responses(
        (status = 200, description = "The corpus existed and has these settings", body = Corpus),
        (status = 201, description = "The corpus was added", body = Corpus),
        (status = 409, description = "The corpus exists, and its location differs or `create_only` is set"),
    ))]
async fn put(
    scope: Scope,
    Path(CorpusPath { name }): Path<CorpusPath>,
    Json(PutCorpus(location, settings)): Json<PutCorpus>,
) -> Result<(StatusCode, Json<Corpus>), ApiError> {
    let (cluster, url, patch) = (scope.cluster(), corpus_url(&location.url)?, patch(settings)?);
    let patch = CorpusPatch { default_containers: location.default_containers, ..patch };
    // Skip this check for a user who may not add corpora, so that the cluster rejects the call and audits it.
    if location.create_only && scope.require("Scan/PutCorpus").is_ok() && find(cluster, &name).await?.is_some() {
        return Err(ApiError::conflict(format!("corpus {name} already exists; choose another name")));
    }
    let Saved { created, warnings, .. } = cluster.add_corpus(&name, url, patch).await?;
    let status = if created { StatusCode::CREATED } else { StatusCode::OK };
    let removed = || ApiError::conflict(format!("corpus {name} was removed by another request"));
    Ok((status, Json(Corpus { warnings, ..find(cluster, &name).await?.ok_or_else(removed)? })))
}

/// Change some settings of a corpus
///
/// Changes only the given settings, and does not undo concurrent changes to the others. An analyst can only change an
/// analyst's corpus in an approved location.
#[utoipa::path(patch, path = "/tenants/{tenant}/corpora/{name}", operation_id = "update_corpus", tag = "corpora",
    params(CorpusPath), request_body = UpdateCorpus,
    responses(
        (status = 200, description = "The corpus after the change", body = Corpus),
        (status = 404, description = "There is no such corpus"),
        (status = 409, description = "Another corpus uses the queue, or a member's release lacks a setting"),
    ))]
async fn update(
    scope: Scope,
    Path(CorpusPath { name }): Path<CorpusPath>,
    Json(settings): Json<UpdateCorpus>,
) -> Result<Json<Corpus>, ApiError> {
    let (corpus, warnings) = scope.cluster().update_corpus(&name, &patch(settings)?).await?;
    Ok(Json(Corpus { warnings, ..corpus.into() }))
}

/// Remove a corpus
///
/// Ends the corpus's hunts, and removes their receipts and findings. The scanned files are not deleted.
#[utoipa::path(delete, path = "/tenants/{tenant}/corpora/{name}", operation_id = "delete_corpus", tag = "corpora",
    params(CorpusPath),
    responses(
        (status = 200, description = "The corpus was removed", body = DeletedCorpus),
        (status = 404, description = "There is no such corpus"),
    ))]
async fn delete(scope: Scope, Path(CorpusPath { name }): Path<CorpusPath>) -> Result<Json<DeletedCorpus>, ApiError> {
    let v1::DeleteCorpusResponse { deleted, suspended, .. } = scope.cluster().delete_corpus(&name).await?;
    if deleted { Ok(Json(DeletedCorpus { suspended })) } else { Err(client::Error::NoSuchCorpus(name).into()) }
}

/// Acknowledge unreadable paths or unscanned files
///
/// They then no longer need attention, but further ones do. Outcomes, verdicts and receipts do not change.
#[utoipa::path(post, path = "/tenants/{tenant}/corpora/{name}/acknowledge", operation_id = "acknowledge_unscanned",
    tag = "corpora", params(CorpusPath), request_body = AcknowledgeUnscanned,
    responses(
        (status = 200, description = "The number that was acknowledged", body = AcknowledgedUnscanned),
        (status = 404, description = "There is no such corpus"),
        (status = 409, description = "There are more than `count`, or a member runs an older release"),
    ))]
async fn acknowledge(
    scope: Scope,
    Path(CorpusPath { name }): Path<CorpusPath>,
    Json(AcknowledgeUnscanned { kind, count }): Json<AcknowledgeUnscanned>,
) -> Result<Json<AcknowledgedUnscanned>, ApiError> {
    if count.is_some_and(|count| count > MAX_COUNT) {
        return Err(ApiError::invalid(format!("count must be at most {MAX_COUNT}")));
    }
    let acknowledged = scope.cluster().acknowledge_unscanned(&name, kind, count).await?;
    Ok(Json(AcknowledgedUnscanned { acknowledged }))
}

async fn find(cluster: &Cluster, name: &Name) -> Result<Option<Corpus>, ApiError> {
    Ok(cluster.corpus(name).await?.map(Corpus::from))
}

/// Converts settings to a patch. Rejects values that the cluster would silently adjust.
fn patch(settings: UpdateCorpus) -> Result<CorpusPatch, ApiError> {
    if settings.listing_interval_ms.is_some_and(|ms| !LISTING_INTERVALS_MS.contains(&ms)) {
        return Err(ApiError::invalid("listing_interval_ms must be at least 100 and at most one year"));
    }
    limit("max_file_bytes", settings.max_file_bytes)?;
    Ok(CorpusPatch {
        max_file_bytes: settings.max_file_bytes,
        max_container_bytes: settings.max_container_bytes,
        scan_large_files: settings.scan_large_files,
        default_containers: false,
        listing_interval_ms: settings.listing_interval_ms,
        datasets: settings.datasets,
        dataset_roles: settings.dataset_roles,
        include: settings.include,
        exclude: settings.exclude,
        archives: settings.archives.map(archive_patch).transpose()?,
        adaptive_listing: settings.adaptive_listing,
        events: valid(settings.events.map(|events| v1::EventSource::from(events).to_source()))?,
        index_percent: settings.index_percent,
        no_compaction: settings.compaction.map(|compaction| !compaction),
        all_hashes: settings.all_hashes,
        read_budget: valid(settings.read_budget.as_deref().map(ReadBudget::parse_setting))?,
        host_pattern: valid(settings.host_pattern.as_deref().map(HostPattern::parse_setting))?,
        gating_rulesets: settings.gating_rulesets,
    })
}

fn valid<T>(parsed: Option<Result<T, impl std::fmt::Display>>) -> Result<Option<T>, ApiError> {
    parsed.transpose().map_err(ApiError::invalid)
}

fn archive_patch(archives: CorpusArchives) -> Result<ArchivePatch, ApiError> {
    let limits = ArchiveLimits {
        max_depth: limit("max_depth", archives.max_depth)?,
        max_members: limit("max_members", archives.max_members)?,
        max_total_bytes: limit("max_total_bytes", archives.max_total_bytes)?,
        max_container_bytes: 0,
        scan_large_files: false,
    };
    // Validate the limits as if archives were enabled, because the cluster does not check them otherwise.
    v1::ArchiveSetting::from(Some(limits)).to_limits().map_err(ApiError::invalid)?;
    Ok(if archives.enabled { ArchivePatch::On(limits) } else { ArchivePatch::Off })
}

/// Converts an optional limit to the protocol's form, in which 0 stands for an omitted limit.
fn limit<T: Default + PartialEq>(field: &str, value: Option<T>) -> Result<T, ApiError> {
    if value == Some(T::default()) {
        return Err(ApiError::invalid(format!("{field} must be at least 1, or be omitted")));
    }
    Ok(value.unwrap_or_default())
}

/// Converts a path or URL to a corpus URL, as `dragnet corpus add` does. Unlike that command, does not resolve symbolic
/// links.
pub(super) fn corpus_url(location: &str) -> Result<String, ApiError> {
    if location.chars().count() > MAX_URL_CHARS {
        return Err(ApiError::invalid(format!("url must have at most {MAX_URL_CHARS} characters")));
    }
    match location.split_once("://") {
        _ if location.starts_with('/') => Url::from_file_path(location).map(String::from).ok(),
        Some(("file", _)) => Some(location.to_owned()),
        Some(_) => Some(location.trim_end_matches('/').to_owned()),
        None => None,
    }
    .ok_or_else(|| ApiError::invalid("url must be an absolute path, or begin with file://, s3://, gs:// or az://"))
}

impl From<v1::Corpus> for Corpus {
    fn from(corpus: v1::Corpus) -> Self {
        let dataset_status = DatasetStatus::from_corpus(&corpus);
        let unreadable_paths = UnreadablePath::list(&corpus);
        let (settings, features) = (corpus.spec().into(), corpus.features.unwrap_or_default());
        Self {
            name: names::key_name(corpus.key.as_ref()).to_owned(),
            settings,
            files: corpus.files.saturating_sub(corpus.gone_files),
            gone_files: corpus.gone_files,
            bytes: corpus.bytes,
            skipped: corpus.skipped.unwrap_or_default().into(),
            unreadable_paths,
            listing_now: corpus.listing_now,
            last_listed_at: corpus.last_listed_at_ms.map(Time::from_ms),
            listing_error: non_empty(corpus.listing_error),
            archives: CorpusArchives {
                enabled: corpus.archives.is_some(),
                max_depth: corpus.archives.map(|limits| limits.max_depth),
                max_members: corpus.archives.map(|limits| limits.max_members),
                max_total_bytes: corpus.archives.map(|limits| limits.max_total_bytes),
            },
            events: features.events.unwrap_or_default().into(),
            index_percent: features.index_percent,
            segments: corpus.segments.into(),
            indexed_segments: corpus.indexed_segments.into(),
            outdated_index_segments: corpus.outdated_index_segments.into(),
            merging_into_segments: corpus.merging_into_segments.into(),
            discovery: corpus.discovery.unwrap_or_default().into(),
            dataset_status,
            gate_problems: corpus.gate_problems,
            warnings: Vec::new(),
        }
    }
}

impl From<v1::EventSource> for CorpusEvents {
    fn from(events: v1::EventSource) -> Self {
        let source = match events.kind() {
            v1::EventSourceKind::Unspecified => CorpusEventSource::Off,
            v1::EventSourceKind::Webhook => CorpusEventSource::Webhook,
            v1::EventSourceKind::Sqs => CorpusEventSource::Sqs,
            v1::EventSourceKind::Inotify => CorpusEventSource::Inotify,
        };
        Self { source, queue_url: non_empty(events.queue_url) }
    }
}

impl From<CorpusEvents> for v1::EventSource {
    fn from(CorpusEvents { source, queue_url }: CorpusEvents) -> Self {
        let kind = match source {
            CorpusEventSource::Off => v1::EventSourceKind::Unspecified,
            CorpusEventSource::Webhook => v1::EventSourceKind::Webhook,
            CorpusEventSource::Sqs => v1::EventSourceKind::Sqs,
            CorpusEventSource::Inotify => v1::EventSourceKind::Inotify,
        };
        Self { kind: kind.into(), queue_url: queue_url.unwrap_or_default() }
    }
}

impl From<v1::DiscoveryStatus> for CorpusDiscovery {
    fn from(status: v1::DiscoveryStatus) -> Self {
        Self {
            ranges: status.ranges,
            pending_ranges: status.pending_ranges,
            next_listing_at: Time::from_optional_ms(status.next_listing_at_ms),
            files_from_events: status.files_from_events,
            files_missed_by_events: status.files_missed_by_events,
            events_error: non_empty(status.events_error),
            events_warning: non_empty(status.events_warning),
            last_event_at: Time::from_optional_ms(status.last_event_at_ms),
            token_expires_at: Time::from_optional_ms(status.token_expires_at_ms),
        }
    }
}

impl From<v1::Skipped> for SkippedEntries {
    fn from(v1::Skipped { special, symlinks, unreadable, vanished, filtered }: v1::Skipped) -> Self {
        Self { unreadable, special, symlinks, vanished, filtered }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locations_become_urls() {
        for (location, url) in [
            ("/srv/with space%/", "file:///srv/with%20space%25"),
            ("/srv/a://b", "file:///srv/a:/b"),
            ("file:///", "file:///"),
            ("s3://bucket/prefix/", "s3://bucket/prefix"),
        ] {
            assert_eq!(corpus_url(location).unwrap(), url);
        }
        for location in ["", "samples", "./samples", &"/a".repeat(MAX_URL_CHARS)] {
            assert!(corpus_url(location).is_err(), "{location}");
        }
    }
}
