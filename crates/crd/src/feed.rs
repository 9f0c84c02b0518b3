//! The feed that a YaraRuleset can follow instead of listing its rules.

use kube_derive::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::{LocalRef, Span, schemas};

/// A git repository or URL that is polled for rules.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("has(self.git) != has(self.url)", "set exactly one of feed.git and feed.url"))]
#[x_kube(validation = ("!has(self.url) || !self.url.contains('?') || self.url.contains('{token}') || has(self.tokenHeader)", "feed.url can have a query only with {token} or feed.tokenHeader; put credentials in feed.credentialsSecret"))]
#[x_kube(validation = ("!has(self.tokenHeader) || has(self.credentialsSecret)", "feed.tokenHeader needs feed.credentialsSecret"))]
pub struct Feed {
    /// Git repository that holds the rules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub git: Option<GitSource>,
    /// URL of a rule file, a hash list or an archive of them. `{token}` in its path or query stands for the `password`
    /// in `credentialsSecret`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    #[x_kube(validation = ("self.matches('^https?://[^/?#@ ]+([/?][^# ]*)?$')", "feed.url must be https://host/path, without credentials; put credentials in feed.credentialsSecret"))]
    pub url: Option<String>,
    /// Secret with the feed's credentials. Its keys are `url`, `password` (which may hold a token) and optionally
    /// `username`. The credentials are used only if the feed's URL is at or below the Secret's `url`. The operator
    /// needs permission to read the Secret; see the Helm chart's value `rbac.userSecrets`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credentials_secret: Option<LocalRef>,
    /// Header whose whole value is the `password` in `credentialsSecret`, such as `Auth-Key`. Default: the password is
    /// sent in place of `{token}` in the URL, or else with basic or bearer authentication.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub token_header: Option<String>,
    /// CA certificates of the server in PEM format. Not needed for a publicly trusted CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 65536))]
    pub ca_bundle: Option<String>,
    /// Time between polls.
    #[serde(default = "default_interval")]
    #[x_kube(validation = Span::range(Some("10s"), Some("720h"), "feed.interval must be between 10s and 720h"))]
    pub interval: Span,
    /// Corpus of harmless files, used to detect false positives. If an update's new rules match any of these files, the
    /// update is held until a user accepts it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub known_good: Option<String>,
    /// Maximum percentage of the rules that an update may remove. An update that removes more is held until a user
    /// accepts it.
    #[serde(default = "default_max_loss_percent")]
    #[x_kube(validation = ("self >= 0 && self <= 100", "feed.maxLossPercent must be between 0 and 100"))]
    pub max_loss_percent: i32,
    /// The most that an update may read from each corpus's existing files: a size such as `500Gi`, or a share such as
    /// `2%`. Rules that exceed it wait for `dragnet rules approve`. Default: no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 20))]
    #[x_kube(validation = (schemas::IS_READ_BUDGET, "feed.readBudget must be a size such as 500Gi, or a share from 0% to 100%"))]
    pub read_budget: Option<String>,
    /// Whether new rules that read little run before the others. Default: false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selective_first: Option<bool>,
    /// Whether an update is held until a user accepts it if it loses findings or stored samples, or if that is unknown.
    /// Default: false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold_losses: Option<bool>,
    /// Whether the hash lists beside the rule files of a repository or an archive are loaded too. Default: false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hash_lists: Option<bool>,
}

impl Feed {
    /// Returns the URL of the repository or the download.
    pub fn source_url(&self) -> &str {
        self.git.as_ref().map(|git| &git.url).or(self.url.as_ref()).map_or("", String::as_str)
    }
}

/// Rules in a git repository.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GitSource {
    /// URL of the repository.
    #[schemars(length(max = 1024))]
    #[x_kube(validation = (schemas::IS_PLAIN_URL, "feed.git.url must be https://host/path, without credentials or a query; put credentials in feed.credentialsSecret"))]
    pub url: String,
    /// Branch or tag. Default: the repository's default branch.
    #[serde(rename = "ref", skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub reference: Option<String>,
    /// Rule file or directory in the repository. Default: the whole repository.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub path: Option<String>,
}

/// Observed state of a feed.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FeedStatus {
    /// Whether the feed is approved. The source of an unapproved feed is not contacted.
    #[serde(default)]
    pub approved: bool,
    /// Whether `spec.allowedFeeds` of the Orchestrator or Site allows the feed's URL. Removing the URL from that list
    /// withdraws the feed's approval.
    #[serde(default)]
    pub allowed: bool,
    /// Last applied revision: a commit ID for a git repository, or the SHA-256 of the file for a URL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// Newer revision of the feed that was rejected or is waiting for a user to accept it. The condition `Ready`
    /// gives the reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked_revision: Option<String>,
    /// Number of hashes that were read from the lists of the last applied revision.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hashes: Option<i64>,
    /// Number of rules that were read from its rule files.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rules: Option<i64>,
    /// Up to 20 messages about its skipped rows, rules and files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<String>,
}

fn default_interval() -> Span {
    Span("15m".to_owned())
}

fn default_max_loss_percent() -> i32 {
    50
}
