//! Saves a [`CorpusPatch`], and reports what it changed. Fails if the cluster's release ignores one of its settings.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use protocol::{
    ConvertError,
    corpus_settings::{self, Change},
    v1,
};
use serde::Serialize;
use types::{ArchivePatch, CorpusPatch, CorpusSpec, DatasetRole, Name};

use crate::{Cluster, Error, ErrorKind, Result, datasets::removed_good_sets, names::has_name};

/// The settings of a corpus that have the same JSON in the CLI and the HTTP API.
#[derive(Debug, Serialize, utoipa::ToSchema)]
pub struct CorpusSettings {
    url: String,
    max_file_bytes: u64,
    /// The size limit for archives and disk images that exceed `max_file_bytes`. 0 if they are not opened.
    max_container_bytes: u64,
    /// Whether other files and members above `max_file_bytes` are scanned whole, up to `max_container_bytes`.
    scan_large_files: bool,
    listing_interval_ms: u64,
    #[schema(value_type = Vec<String>)]
    datasets: Vec<Name>,
    /// The role of each of `datasets` that has one.
    #[schema(value_type = BTreeMap<String, DatasetRole>)]
    dataset_roles: BTreeMap<Name, DatasetRole>,
    include: Vec<String>,
    exclude: Vec<String>,
    /// Whether the interval between listings grows when listings take longer. If true, `listing_interval_ms` is the
    /// minimum interval.
    adaptive_listing: bool,
    /// Whether small segments are merged in the background.
    compaction: bool,
    /// Whether MD5 and SHA-1 are stored for all files, not only for those with findings.
    all_hashes: bool,
    /// The most that a ruleset version may read from existing files without approval. Null if there is no limit.
    #[schema(required)]
    read_budget: Option<String>,
    /// The part of a path that names the host. Null if files have no host.
    #[schema(required)]
    host_pattern: Option<String>,
    /// The rulesets that give each file a verdict.
    #[schema(value_type = Vec<String>)]
    gating_rulesets: Vec<Name>,
}

impl From<CorpusSpec> for CorpusSettings {
    fn from(spec: CorpusSpec) -> Self {
        Self {
            max_container_bytes: spec.max_container_bytes(),
            scan_large_files: spec.scans_large_files(),
            url: spec.url,
            max_file_bytes: spec.max_file_bytes,
            listing_interval_ms: spec.listing_interval_ms,
            datasets: spec.datasets,
            dataset_roles: spec.dataset_roles,
            include: spec.include,
            exclude: spec.exclude,
            adaptive_listing: spec.adaptive_listing,
            compaction: !spec.no_compaction,
            all_hashes: spec.all_hashes,
            read_budget: spec.read_budget.map(|budget| budget.to_string()),
            host_pattern: spec.host_pattern.map(|pattern| pattern.to_string()),
            gating_rulesets: spec.gating_rulesets,
        }
    }
}

/// The result of adding or changing a corpus.
#[derive(Debug)]
pub struct Saved {
    pub id: u32,
    pub created: bool,
    /// The settings just before the call, if the corpus existed.
    pub before: Option<CorpusSpec>,
    pub after: CorpusSpec,
    pub dataset_notes: Vec<v1::DatasetNote>,
    /// Omitted settings that were reset, defaults that could not be applied, removed good sets, and unknown gating rulesets.
    pub warnings: Vec<String>,
}

impl Cluster {
    /// Returns the corpus with this name, if it exists.
    pub fn corpus<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Option<v1::Corpus>>> {
        Box::pin(
            async move { Ok(self.corpora().await?.into_iter().find(|it| has_name(it.key.as_ref(), name.as_str()))) },
        )
    }

    /// Adds a corpus. If it exists, applies `patch` and [resets](v1::PutCorpusRequest::into_patch) some other settings.
    pub fn add_corpus<'a>(&'a self, name: &'a Name, url: String, patch: CorpusPatch) -> BoxFuture<'a, Result<Saved>> {
        Box::pin(async move {
            let before = self.settings_before(name).await?;
            let request =
                v1::PutCorpusRequest { key: Some(self.key(name)), ..v1::PutCorpusRequest::new(url, patch.clone()) };
            let response = self.put_corpus(request.clone()).await?;
            let after = request.stored(&response)?;
            let mut warnings = self.confirm_patch(name, &patch, &after).await?;
            let v1::PutCorpusResponse { id, created, dataset_notes, .. } = response;
            let before = before.filter(|_| !created);
            if created {
                warnings.extend(missing_defaults(name, &patch, &after));
            } else if let Some(Ok(unreset)) = before.clone().map(|before| patch.apply(before)) {
                // Adaptive listing follows the interval.
                let unreset = CorpusSpec { adaptive_listing: after.adaptive_listing, ..unreset };
                for Change { setting, before, after } in corpus_settings::changes(&unreset, &after) {
                    warnings.push(format!("reset {setting} from {before} to {after}, because it was omitted"));
                }
            }
            if let Some(before) = &before {
                warnings.extend(removed_good_sets(name, before, &after));
            }
            Ok(Saved { id, created, before, after, dataset_notes, warnings })
        })
    }

    /// Applies `patch` without undoing concurrent changes. Returns the changed corpus, and warnings.
    pub fn update_corpus<'a>(
        &'a self,
        name: &'a Name,
        patch: &'a CorpusPatch,
    ) -> BoxFuture<'a, Result<(v1::Corpus, Vec<String>)>> {
        Box::pin(async move {
            let unsupported = || Error::Unsupported { operation: format!("change corpus {name}") };
            let changes_datasets = patch.datasets.is_some() || patch.dataset_roles.is_some();
            let before = if changes_datasets { self.settings_before(name).await? } else { None };
            let corpus = self.send_patch(name, patch).await?.ok_or_else(unsupported)?;
            let after = corpus.spec();
            let mut warnings = self.confirm_patch(name, patch, &after).await?;
            if let Some(before) = &before {
                warnings.extend(removed_good_sets(name, before, &after));
            }
            Ok((corpus, warnings))
        })
    }

    /// Like [`Self::update_corpus`], but also reads the earlier settings. On a release without `UpdateCorpus`, writes
    /// them back with the change, which can undo a concurrent one.
    pub fn set_corpus<'a>(&'a self, name: &'a Name, mut patch: CorpusPatch) -> BoxFuture<'a, Result<Saved>> {
        Box::pin(async move {
            let before = self.corpus(name).await?.ok_or_else(|| Error::NoSuchCorpus(name.clone()))?.spec();
            if let Some(corpus) = self.send_patch(name, &patch).await? {
                let (after, id, dataset_notes) = (corpus.spec(), corpus.id, corpus.dataset_notes);
                let mut warnings = self.confirm_patch(name, &patch, &after).await?;
                warnings.extend(removed_good_sets(name, &before, &after));
                return Ok(Saved { id, created: false, before: Some(before), after, dataset_notes, warnings });
            }
            let spec = patch.clone().apply(before).map_err(Error::InvalidInput)?;
            (patch.max_file_bytes, patch.listing_interval_ms) =
                (Some(spec.max_file_bytes), Some(spec.listing_interval_ms));
            (patch.datasets, patch.include, patch.exclude) =
                (Some(spec.datasets), Some(spec.include), Some(spec.exclude));
            patch.archives = patch.archives.map(|_| spec.archives.map_or(ArchivePatch::Off, ArchivePatch::On));
            self.add_corpus(name, spec.url, patch).await
        })
    }

    /// Returns a corpus's settings before a change, if it exists and the caller may read it.
    async fn settings_before(&self, name: &Name) -> Result<Option<CorpusSpec>> {
        match self.corpus(name).await {
            // Let the cluster decide on the change itself, and audit it.
            Err(error) if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::NotFound) => Ok(None),
            found => Ok(found?.map(|corpus| corpus.spec())),
        }
    }

    /// Calls `UpdateCorpus`. Returns `None` if the cluster's release lacks it.
    async fn send_patch(&self, name: &Name, patch: &CorpusPatch) -> Result<Option<v1::Corpus>> {
        let request = v1::UpdateCorpusRequest { key: Some(self.key(name)), ..patch.clone().into() };
        match self.call(&format!("change corpus {name}"), self.request_timeout(), request).await {
            Err(error) if error.kind() == ErrorKind::Unsupported => Ok(None),
            response => Ok(Some(response?.corpus.ok_or_else(ConvertError::missing("corpus"))?)),
        }
    }

    /// Fails unless `stored` has the settings of `patch`. Returns warnings about gating rulesets that do not exist.
    async fn confirm_patch(&self, name: &Name, patch: &CorpusPatch, stored: &CorpusSpec) -> Result<Vec<String>> {
        let ignored = corpus_settings::ignored(patch, stored).map_err(Error::InvalidInput)?;
        // Every release stores the names of datasets.
        let ignored = ignored.join(", ").replace("datasets", "the dataset roles");
        if !ignored.is_empty() {
            let operation = format!("set {ignored} of corpus {name}, whose other settings were saved");
            return Err(Error::Unsupported { operation });
        }
        let Some(gating) = &patch.gating_rulesets else { return Ok(Vec::new()) };
        // The corpus is saved by now, so a failed lookup must not fail the call.
        let Ok(rulesets) = self.rulesets().await else { return Ok(Vec::new()) };
        let unknown = gating.iter().filter(|name| !rulesets.iter().any(|it| has_name(it.key.as_ref(), name.as_str())));
        Ok(unknown.map(|it| format!("ruleset {it} does not exist; no file becomes clean until you push it")).collect())
    }
}

/// Returns a warning for each default that a new corpus did not get.
fn missing_defaults(name: &Name, patch: &CorpusPatch, stored: &CorpusSpec) -> Vec<String> {
    let warning = |effect: &str, option: &str| {
        format!(
            "{effect}, because a member may run an older release; after the upgrade, run `dragnet corpus set {name} \
             {option}`"
        )
    };
    let archives = (patch.archives.is_none() && stored.archives.is_none())
        .then(|| warning("archives are not opened", "--archives"));
    let hashes = (patch.all_hashes.is_none() && !stored.all_hashes)
        .then(|| warning("only files with findings get an MD5 and a SHA-1", "--all-hashes"));
    archives.into_iter().chain(hashes).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_default_is_reported_unless_it_was_turned_off() {
        let (name, stored) = (Name::new("files").unwrap(), CorpusSpec::default());
        let warnings = missing_defaults(&name, &CorpusPatch::default(), &stored);
        assert!(warnings[0].contains("set files --archives") && warnings[1].contains("--all-hashes"), "{warnings:?}");
        let off = CorpusPatch { archives: Some(ArchivePatch::Off), all_hashes: Some(false), ..Default::default() };
        assert!(missing_defaults(&name, &off, &stored).is_empty());
    }

    #[tokio::test]
    async fn ignored_role_is_an_error() {
        let cluster = Cluster::new(Vec::new(), types::Tenant::default());
        let [corpus, dataset] = ["files", "nsrl"].map(|name| Name::new(name).unwrap());
        let stored = CorpusSpec { datasets: vec![dataset.clone()], ..CorpusSpec::default() };
        let patch = CorpusPatch { dataset_roles: Some([(dataset, DatasetRole::Good)].into()), ..Default::default() };
        assert_eq!(
            cluster.confirm_patch(&corpus, &patch, &stored).await.unwrap_err().to_string(),
            "failed to set the dataset roles of corpus files, whose other settings were saved: the leader runs an older \
             release; upgrade every member first"
        );
    }

    #[tokio::test]
    async fn ignored_setting_is_an_error() {
        let (cluster, name) = (Cluster::new(Vec::new(), types::Tenant::default()), Name::new("files").unwrap());
        let patch = CorpusPatch { all_hashes: Some(true), index_percent: Some(0), ..Default::default() };
        let error = cluster.confirm_patch(&name, &patch, &CorpusSpec::default()).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unsupported);
        assert!(error.to_string().starts_with("failed to set all_hashes of corpus files,"), "{error}");
    }
}
