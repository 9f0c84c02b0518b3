//! The `Corpus` resource: a set of files to scan continuously.

use std::time::Duration;

use k8s_openapi::apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::Condition};
use kube_derive::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use crate::{OrchestratorRef, SiteRef, Span, schemas};

const DEFAULT_KEEP_TIME: Duration = Duration::from_secs(7 * 24 * 3600);

/// A named, growing set of files in object storage.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "dragnet.dev",
    version = "v1alpha1",
    kind = "Corpus",
    plural = "corpora",
    shortname = "corp",
    category = "dragnet",
    namespaced,
    status = "CorpusStatus",
    derive = "PartialEq",
    doc = "A named, growing set of files in object storage. It is listed periodically, and new files are scanned with \
         every ruleset.",
    cel,
    validation = Rule::new("self.spec.url == oldSelf.spec.url || !has(oldSelf.status) || !((has(oldSelf.status.files) && oldSelf.status.files > 0) || (has(oldSelf.status.gone) && oldSelf.status.gone > 0))").message("spec.url cannot change once files were found: existing results refer to the files at this URL; create another Corpus"),
    validation = Rule::new("self.metadata.name.size() <= 63").message("metadata.name must have at most 63 characters"),
    validation = Rule::new(schemas::KEEPS_ORCHESTRATOR).message("orchestratorRef cannot change to a value other than status.orchestrator, which manages this corpus: create another Corpus \
         for another Orchestrator"),
    validation = Rule::new(schemas::KEEPS_SITE).message("siteRef cannot change once a Site or an Orchestrator manages this corpus: create another Corpus")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("!has(self.orchestratorRef) || !has(self.siteRef)", "set either orchestratorRef or siteRef, not both"))]
pub struct CorpusSpec {
    /// Orchestrator that manages this corpus. Default: the only Orchestrator in the namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub orchestrator_ref: Option<OrchestratorRef>,
    /// Site that manages this corpus, instead of an Orchestrator. The Site's `spec.tenants` must list this namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site_ref: Option<SiteRef>,
    /// Location of the files: `s3://bucket/prefix`, `gs://bucket/prefix` or
    /// `az://container@account.blob.core.windows.net/prefix`. It can be corrected until a file is found.
    #[schemars(length(max = 1024))]
    #[x_kube(validation = (schemas::IS_BUCKET, "url must be s3://bucket/prefix, gs://bucket/prefix or az://container@account.blob.core.windows.net/prefix; pods share no files, so file:// cannot work"))]
    pub url: String,
    /// Glob patterns of the files to scan, relative to the URL, such as `**/*.exe`. Default: all files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 256)))]
    pub include: Vec<String>,
    /// Glob patterns of the files to skip, relative to the URL. These patterns take precedence over `include`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 256)))]
    pub exclude: Vec<String>,
    /// Maximum size of a scanned file. Larger files are counted as too large. Raising the limit immediately queues the
    /// files that now fit for scanning.
    #[serde(default = "default_max_file_size")]
    #[schemars(schema_with = "schemas::quantity")]
    #[x_kube(validation = ("isQuantity(self) && quantity(self).isGreaterThan(quantity('0')) && quantity(self).compareTo(quantity('2G')) <= 0", "maxFileSize must be a quantity above zero and at most 2G: larger files cannot be scanned"))]
    pub max_file_size: Quantity,
    /// Settings for scanning inside archives. If omitted, a new corpus opens archives with the default limits, and an
    /// existing corpus keeps its settings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archives: Option<Archives>,
    /// Time from the end of one listing to the start of the next.
    #[serde(default = "default_listing_interval")]
    #[x_kube(validation = Span::range(Some("1s"), Some("720h"), "listingInterval must be between 1s and 720h"))]
    pub listing_interval: Span,
    /// Whether to wait longer between listings when listings are expensive. `listingInterval` is then the minimum wait.
    /// Default: true if `listingInterval` has its default value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub adaptive_listing: Option<bool>,
    /// Source of change events, which report new files without a listing. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub events: Option<CorpusEvents>,
    /// A content index, which lets hunts and searches skip most files. `{}` enables it with the defaults. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index: Option<ContentIndex>,
    /// Whether small segments are merged in the background.
    #[serde(default = "default_enabled")]
    pub compaction: bool,
    /// Whether MD5 and SHA-1 are stored for all files, so that look-ups by those hashes are complete. Files with
    /// findings always have them. If omitted, this is on for a new corpus, and an existing corpus keeps its setting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub all_hashes: Option<bool>,
    /// The most that a ruleset version may read from existing files: a size such as `500Gi`, or a share such as `2%`.
    /// Rules that exceed it wait for `dragnet rules approve`. Default: no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 20))]
    #[x_kube(validation = (schemas::IS_READ_BUDGET, "readBudget must be a size such as 500Gi, or a share from 0% to 100%"))]
    pub read_budget: Option<String>,
    /// The part of a file's path that names its host, relative to the URL, such as `collections/*/{host}/`. A change
    /// needs no rescan. Up to 16 patterns, one per line; the first that matches wins. Default: files have no host.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 4112))]
    #[x_kube(validation = ("self.contains('{host}')", "hostPattern must contain {host}, as in collections/*/{host}/"))]
    pub host_pattern: Option<String>,
    /// Names of the rulesets that give each file a verdict. A new file is pending while one of them is missing or
    /// paused. Default: files have no verdicts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(min = 1, max = 63)), extend("x-kubernetes-list-type" = "set"))]
    pub gating_rulesets: Vec<String>,
    /// Names of the BatchDatasets in which scanned files are looked up. The datasets must be in this namespace, or in
    /// the Site's namespace if `siteRef` is set. If several datasets contain a file, rules see the values from the
    /// first such dataset in this list. `NAME:good` sets `known_good` for every listed file. `NAME:bad` sets
    /// `known_bad`, for which the Orchestrator creates the ruleset `known-bad`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(min = 1, max = 68)), extend("x-kubernetes-list-type" = "set"))]
    #[x_kube(validation = ("self.all(entry, entry.matches('^[^:]{1,63}(:good|:bad)?$'))", "each entry of datasets must be NAME, NAME:good or NAME:bad, with a name of at most 63 characters"))]
    pub datasets: Vec<String>,
    /// Time for which the results are kept after this resource is deleted. A Corpus with the same name and URL gets
    /// them back. `0s` deletes them at once. Default: 7d.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Span::range(None, Some("90d"), "keepResultsFor must be at most 90d"))]
    pub keep_results_for: Option<Span>,
    /// Suspends reconciliation. Listings and scans continue.
    #[serde(default)]
    pub paused: bool,
}

impl CorpusSpec {
    /// Returns the names in `datasets`, without their roles.
    pub fn dataset_names(&self) -> Vec<String> {
        self.datasets
            .iter()
            .map(|entry| entry.split_once(':').map_or(entry.as_str(), |(name, _)| name).to_owned())
            .collect()
    }

    /// Returns the time for which the results outlive the resource. A value that cannot be parsed has the default,
    /// because it must neither block a deletion nor lose results.
    pub fn keep_time(&self) -> Duration {
        match self.keep_results_for.as_ref().map(Span::duration) {
            Some(Ok(time)) => time,
            Some(Err(_)) | None => DEFAULT_KEEP_TIME,
        }
    }

    /// Returns whether the time between listings may grow beyond `listing_interval`.
    pub fn is_listing_adaptive(&self) -> bool {
        // Treat the default interval as unset. The API server fills in defaults, so the operator cannot tell whether
        // the user omitted the field.
        self.adaptive_listing.unwrap_or_else(|| self.listing_interval == default_listing_interval())
    }
}

/// The source of a corpus's change events.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("has(self.queueUrl) == (self.source == 'SQS')", "events.queueUrl is required with the source SQS, and not allowed with others"))]
pub struct CorpusEvents {
    /// `Webhook` accepts notifications at the web server's events endpoint. `SQS` receives them from a queue.
    pub source: EventSourceKind,
    /// URL of the SQS queue. It must be at or below a URL in `spec.allowedQueues` of the Orchestrator or Site.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    #[x_kube(validation = ("self.matches('^https?://[^/@?# ]+/[^@?# ]+$')", "events.queueUrl must be a URL such as https://sqs.REGION.amazonaws.com/ACCOUNT/QUEUE, without credentials or a query"))]
    pub queue_url: Option<String>,
}

#[derive(schemars::JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventSourceKind {
    Webhook,
    #[serde(rename = "SQS")]
    Sqs,
}

/// Settings of a content index.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ContentIndex {
    /// Size of the index as a percentage of the files' size. A change applies to segments that are indexed later.
    #[serde(default = "default_index_percent")]
    #[x_kube(validation = ("self >= 2 && self <= 8", "index.percent must be between 2 and 8"))]
    pub percent: i32,
}

/// Settings for scanning inside archives. These limits apply to each top-level archive as a whole. In addition,
/// `maxFileSize` applies to each member. Raising a limit rescans the archives that reached it.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Archives {
    /// Whether the members of archives are scanned. Changing it rescans the corpus.
    #[serde(default = "default_enabled")]
    pub enabled: bool,
    /// Maximum nesting depth. At 1, archives inside archives are not opened.
    #[serde(default = "default_max_depth")]
    #[x_kube(validation = ("self >= 1 && self <= 64", "archives.maxDepth must be between 1 and 64"))]
    pub max_depth: i32,
    /// Maximum number of members, at all depths.
    #[serde(default = "default_max_members")]
    #[x_kube(validation = ("self >= 1 && self <= 10000000", "archives.maxMembers must be between 1 and 10000000"))]
    pub max_members: i32,
    /// Maximum total size of the unpacked data.
    #[serde(default = "default_max_total_size")]
    #[schemars(schema_with = "schemas::quantity")]
    #[x_kube(validation = ("isQuantity(self) && quantity(self).compareTo(quantity('1')) >= 0 && quantity(self).compareTo(quantity('1Ti')) <= 0", "archives.maxTotalSize must be a quantity between 1 and 1Ti, such as 4Gi"))]
    pub max_total_size: Quantity,
    /// Size limit for archives and disk images above `maxFileSize`, which are then scanned member by member.
    /// `maxMembers` and `maxTotalSize` grow with an archive's size, unless they are below their defaults. Default: off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schemas::quantity")]
    #[x_kube(validation = ("isQuantity(self) && quantity(self).compareTo(quantity('1')) >= 0 && quantity(self).compareTo(quantity('1Ti')) <= 0", "archives.maxContainerSize must be a quantity between 1 and 1Ti, such as 32Gi"))]
    pub max_container_size: Option<Quantity>,
    /// Whether other files and members above `maxFileSize` are scanned whole, up to `maxContainerSize`, which then
    /// defaults to 32Gi. Turning it on rescans the files that were too large. Not allowed with `gatingRulesets`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub scan_large_files: bool,
}

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CorpusStatus {
    /// Generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Orchestrator that manages this corpus.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub orchestrator: Option<String>,
    /// Site that manages this corpus, as `NAMESPACE/NAME`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// Number of files in the corpus.
    #[serde(default)]
    pub files: i64,
    /// Total size of the files, in bytes.
    #[serde(default)]
    pub bytes: i64,
    /// Number of segments.
    #[serde(default)]
    pub segments: i64,
    /// Number of entries that listings skipped: special files, links, unreadable entries, files deleted during the
    /// listing, and files filtered out by `spec.include` and `spec.exclude`.
    #[serde(default)]
    pub skipped: i64,
    /// Number of files that were deleted or changed after they were listed.
    #[serde(default)]
    pub gone: i64,
    /// Number of segments that have a content index. Absent without `spec.index`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub indexed_segments: Option<i64>,
    /// Number of new files that a listing found but that no change event reported. Absent without `spec.events`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missed_by_events: Option<i64>,
    /// Time at which the API token that sends the change events expires, in RFC 3339 format.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub events_token_expires_at: Option<String>,
    /// Settings and annotations that are ignored, each with its remedy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    #[serde(default)]
    #[schemars(schema_with = "schemas::conditions")]
    pub conditions: Vec<Condition>,
}

fn default_max_file_size() -> Quantity {
    Quantity("512Mi".to_owned())
}

fn default_enabled() -> bool {
    true
}

fn default_index_percent() -> i32 {
    4
}

fn default_max_depth() -> i32 {
    8
}

fn default_max_members() -> i32 {
    100_000
}

fn default_max_total_size() -> Quantity {
    Quantity("4Gi".to_owned())
}

fn default_listing_interval() -> Span {
    Span("5m".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn corpus() -> Corpus {
        let spec =
            serde_json::json!({"url": "s3://samples/incoming", "include": ["**/*.exe"], "datasets": ["packages"]});
        Corpus::new("incoming", serde_json::from_value(spec).unwrap())
    }

    fn rejection(change: impl FnOnce(&mut Corpus)) -> String {
        let mut corpus = corpus();
        change(&mut corpus);
        corpus.validate_cel().unwrap_err().to_string()
    }

    #[test]
    fn omitted_fields_have_defaults() {
        let corpus = corpus();
        corpus.validate_cel().unwrap();
        assert_eq!((corpus.spec.max_file_size.0.as_str(), corpus.spec.listing_interval.0.as_str()), ("512Mi", "5m"));
        assert_eq!(corpus.spec.archives, None, "a default would turn archives on in existing corpora");
    }

    #[test]
    fn results_are_kept_for_a_week_unless_the_spec_says_otherwise() {
        let mut declared = corpus();
        assert_eq!(declared.spec.keep_time().as_secs(), 604_800);
        declared.spec.keep_results_for = Some(Span("0s".into()));
        declared.validate_cel().unwrap();
        assert_eq!(declared.spec.keep_time(), Duration::ZERO);
        assert!(rejection(|corpus| corpus.spec.keep_results_for = Some(Span("91d".into()))).contains("at most 90d"));
    }

    #[test]
    fn dataset_may_have_a_role() {
        let mut declared = corpus();
        declared.spec.datasets = vec![format!("{}:good", "n".repeat(63)), "bazaar:bad".into(), "packages".into()];
        declared.validate_cel().unwrap();
        assert_eq!(declared.spec.dataset_names(), [&"n".repeat(63), "bazaar", "packages"]);
        for entry in ["nsrl:known", ":good", "nsrl:good:bad", &"n".repeat(64)] {
            let error = rejection(|corpus| corpus.spec.datasets = vec![entry.to_owned()]);
            assert!(error.contains("must be NAME, NAME:good or NAME:bad"), "{entry}: {error}");
        }
    }

    #[test]
    fn validation_messages_give_a_remedy() {
        assert!(rejection(|corpus| corpus.spec.url = "/samples".into()).contains("url must be s3://bucket/prefix"));
        let token = "file:///var/run/secrets/kubernetes.io/serviceaccount";
        assert!(rejection(|corpus| corpus.spec.url = token.into()).contains("url must be s3://bucket/prefix"));
        assert!(rejection(|corpus| corpus.spec.listing_interval = Span("800h".into())).contains("between 1s and 720h"));
        assert!(rejection(|corpus| corpus.spec.max_file_size = Quantity("3Gi".into())).contains("at most 2G"));
        assert!(rejection(|corpus| corpus.metadata.name = Some("x".repeat(64))).contains("63 characters"));
    }
}
