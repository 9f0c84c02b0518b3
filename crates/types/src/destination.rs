//! The configuration of an alert destination.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{
    AlertFilter, Name, Sealed, check_header_name,
    endpoint::{check_ca_pem, check_url},
};

/// The protocol and payload format of a destination's alerts. `json`, `ocsf` and `ecs` are webhooks, signed as Standard
/// Webhooks specifies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum AlertFormat {
    /// A signed webhook with Dragnet's JSON.
    #[default]
    Json,
    /// A signed webhook with OCSF Detection Findings.
    Ocsf,
    /// A signed webhook with Elastic Common Schema documents.
    Ecs,
    /// Events for Splunk's HTTP Event Collector.
    SplunkHec,
    /// Messages for a Slack incoming webhook.
    Slack,
    /// Verdicts as tags on the objects of an S3 bucket. It receives no other alerts. Added in log format 13.
    S3Tags,
}

impl AlertFormat {
    pub const ALL: [Self; 6] = [Self::Json, Self::Ocsf, Self::Ecs, Self::SplunkHec, Self::Slack, Self::S3Tags];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Json => "json",
            Self::Ocsf => "ocsf",
            Self::Ecs => "ecs",
            Self::SplunkHec => "splunk-hec",
            Self::Slack => "slack",
            Self::S3Tags => "s3-tags",
        }
    }

    /// Returns whether this is a webhook format. Webhook requests are signed according to the Standard Webhooks
    /// specification.
    pub const fn is_webhook(self) -> bool {
        matches!(self, Self::Json | Self::Ocsf | Self::Ecs)
    }

    /// Returns the default of [`DestinationSpec::max_per_rule_per_hour`].
    pub const fn default_max_per_rule_per_hour(self) -> u32 {
        if matches!(self, Self::Slack) { 10 } else { 0 }
    }

    /// Returns the default of [`DestinationSpec::batch_size`].
    pub const fn default_batch_size(self) -> u32 {
        if matches!(self, Self::Slack) { 1 } else { 100 }
    }
}

impl fmt::Display for AlertFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl FromStr for AlertFormat {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|format| format.as_str() == text);
        found.ok_or_else(|| "unknown alert format; use json, ocsf, ecs, splunk-hec, slack or s3-tags".to_owned())
    }
}

/// The configuration of an alert destination. It specifies the address, the alert filter and the message format.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct DestinationSpec {
    pub format: AlertFormat,
    /// The scheme, host and port of the URL. The rest of a URL can be a secret, so only this part is shown.
    pub origin: String,
    /// The encrypted secrets: the whole URL, the signing secrets or the token, and the secret headers.
    pub sealed: Sealed,
    pub filter: AlertFilter,
    /// Whether files that could not be scanned cause alerts.
    pub unscanned: bool,
    /// Whether alerts include the matched bytes.
    pub include_matches: bool,
    /// Maximum number of findings to send per rule per hour. Further findings are held back. 0 means no limit.
    pub max_per_rule_per_hour: u32,
    /// Maximum number of alerts in one request, 1 to [`Self::MAX_BATCH_SIZE`].
    pub batch_size: u32,
    /// The CA certificates to trust instead of the system's, in PEM format.
    pub ca_pem: Option<String>,
    /// The web UI's address, used for links in alerts. Defaults to the address configured on the orchestrator.
    pub web_url: Option<String>,
    /// Whether sending is paused. Alerts stay pending in the meantime.
    pub paused: bool,
    /// The names of the secret headers, in lowercase and sorted. Their values are in `sealed`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub header_names: Vec<String>,
    /// Whether changes to the triage of the selected findings are sent too. Added in log format 13.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub triage: bool,
    /// Whether the verdicts of files are sent too. Of the filter, only `corpora` applies to them.
    /// [`AlertFormat::S3Tags`] ignores this setting. Added in log format 13.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub verdicts: bool,
    /// The IAM role that writes tags, instead of an access key. Added in log format 14.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role_arn: Option<String>,
}

impl DestinationSpec {
    pub const MAX_BATCH_SIZE: u32 = 1_000;
    pub const MAX_HEADERS: usize = 8;

    /// Returns a destination for all findings, with the format's defaults.
    pub fn new(format: AlertFormat, origin: String, sealed: Sealed) -> Self {
        Self {
            format,
            origin,
            sealed,
            filter: AlertFilter::default(),
            unscanned: false,
            include_matches: false,
            max_per_rule_per_hour: format.default_max_per_rule_per_hour(),
            batch_size: format.default_batch_size(),
            ca_pem: None,
            web_url: None,
            paused: false,
            header_names: Vec::new(),
            triage: false,
            verdicts: false,
            role_arn: None,
        }
    }

    pub fn writes_tags(&self) -> bool {
        self.format == AlertFormat::S3Tags
    }

    /// Returns whether the destination receives verdicts, as events or as tags.
    pub fn receives_verdicts(&self) -> bool {
        self.verdicts || self.writes_tags()
    }

    /// Returns whether the destination receives the verdicts of this corpus.
    pub fn selects_verdicts_of(&self, corpus: &Name) -> bool {
        self.receives_verdicts() && (self.filter.corpora.is_empty() || self.filter.corpora.contains(corpus))
    }

    /// Returns whether the destination may receive the findings and unscanned files of this hunt.
    pub fn selects_hunt(&self, ruleset: &Name, corpus: &Name) -> bool {
        !self.writes_tags() && self.filter.selects_hunt(ruleset, corpus)
    }

    /// Returns the corpus whose objects the destination tags, if it writes tags.
    pub fn tagged_corpus(&self) -> Option<&Name> {
        self.filter.corpora.first().filter(|_| self.writes_tags())
    }

    /// Checks the form and size of every field. Error messages never quote a URL, which may hold a secret.
    pub fn validate(&self) -> Result<(), String> {
        if !check_url("the destination's origin", &self.origin)?.is_empty() {
            return Err("the destination's origin must not have a path".to_owned());
        }
        if !(1..=Self::MAX_BATCH_SIZE).contains(&self.batch_size) {
            return Err(format!("the batch size must be 1 to {}", Self::MAX_BATCH_SIZE));
        }
        if let Some(url) = &self.web_url {
            check_url("the web URL", url)?;
        }
        self.sealed.validate()?;
        self.filter.validate()?;
        self.check_header_names()?;
        self.check_verdicts().map_err(str::to_owned)?;
        self.check_role().map_err(str::to_owned)?;
        check_ca_pem(self.ca_pem.as_deref())
    }

    fn check_verdicts(&self) -> Result<(), &'static str> {
        let is_filtered = AlertFilter { corpora: Vec::new(), ..self.filter.clone() } != AlertFilter::default();
        let wants_alerts = self.unscanned || self.triage || self.include_matches || self.max_per_rule_per_hour > 0;
        match self.format {
            AlertFormat::S3Tags if self.filter.corpora.len() != 1 => {
                Err("an s3-tags destination needs exactly one corpus; name the one whose objects it tags")
            }
            AlertFormat::S3Tags if is_filtered || wants_alerts || !self.header_names.is_empty() => Err(
                "an s3-tags destination writes only verdicts; remove its headers, its filters other than the corpus, \
                 and its settings for findings, triage and unscanned files",
            ),
            AlertFormat::Ocsf | AlertFormat::Ecs | AlertFormat::Slack if self.verdicts => {
                Err("verdict events need the format json or splunk-hec")
            }
            _ => Ok(()),
        }
    }

    fn check_role(&self) -> Result<(), &'static str> {
        let Some(arn) = &self.role_arn else { return Ok(()) };
        if !self.writes_tags() {
            return Err("only an s3-tags destination can have a role");
        }
        // These characters need no quotes in the commands that messages suggest.
        let is_plain = arn.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+=,.@_:/-".contains(&byte));
        let is_valid = is_plain && arn.starts_with("arn:") && arn.len() <= 2048;
        is_valid.then_some(()).ok_or("the role must look like arn:aws:iam::123456789012:role/NAME")
    }

    fn check_header_names(&self) -> Result<(), String> {
        let names = &self.header_names;
        if names.len() > Self::MAX_HEADERS {
            return Err(format!("a destination can have at most {} headers", Self::MAX_HEADERS));
        }
        names.iter().try_for_each(|name| check_header_name(name))?;
        let has_uppercase = names.iter().any(|name| name.bytes().any(|byte| byte.is_ascii_uppercase()));
        if has_uppercase || !names.is_sorted_by(|a, b| a < b) {
            return Err("the header names must be in lowercase, sorted and unique".to_owned());
        }
        Ok(())
    }

    /// Returns whether an approval remains valid when the configuration changes from `approved` to `self`.
    pub fn keeps_approval_of(&self, approved: &Self) -> bool {
        (&self.origin, &self.ca_pem, self.include_matches, &self.header_names)
            == (&approved.origin, &approved.ca_pem, approved.include_matches, &approved.header_names)
            && self.tagged_corpus() == approved.tagged_corpus()
            && self.role_arn == approved.role_arn
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_have_one_name_in_text_and_json() {
        for format in AlertFormat::ALL {
            assert_eq!(format.as_str().parse(), Ok(format));
            assert_eq!(serde_json::to_value(format).unwrap(), format.as_str());
        }
    }

    fn with_headers(names: &[&str]) -> DestinationSpec {
        DestinationSpec {
            header_names: names.iter().map(|name| (*name).to_owned()).collect(),
            ..DestinationSpec::new(AlertFormat::Json, "https://example.org:443".to_owned(), Sealed::new([1]))
        }
    }

    #[test]
    fn header_names_are_limited_and_canonical() {
        let names = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];
        let error = |names: &[&str]| with_headers(names).validate().unwrap_err();
        assert_eq!(with_headers(&names[..8]).validate(), Ok(()));
        assert_eq!(error(&names), "a destination can have at most 8 headers");
        assert_eq!(error(&["host"]), "the header host is reserved; use another name");
        for names in [["b", "a"], ["a", "a"], ["A", "b"]] {
            assert_eq!(error(&names), "the header names must be in lowercase, sorted and unique");
        }
    }

    #[test]
    fn only_new_header_names_withdraw_an_approval() {
        let approved = with_headers(&["a"]);
        assert!(DestinationSpec { sealed: Sealed::new([2]), ..approved.clone() }.keeps_approval_of(&approved));
        assert!(!with_headers(&["b"]).keeps_approval_of(&approved));
        assert!(!with_headers(&[]).keeps_approval_of(&approved));
    }

    #[test]
    fn header_names_are_stored_only_if_there_are_any() {
        for (spec, is_stored) in [(with_headers(&[]), false), (with_headers(&["a"]), true)] {
            let json = serde_json::to_value(&spec).unwrap();
            assert_eq!(json.get("header_names").is_some(), is_stored);
            assert_eq!(serde_json::from_value::<DestinationSpec>(json).unwrap(), spec);
        }
    }

    fn tagging(corpus: &str) -> DestinationSpec {
        let filter = AlertFilter { corpora: vec![corpus.parse().unwrap()], ..AlertFilter::default() };
        DestinationSpec { format: AlertFormat::S3Tags, filter, ..with_headers(&[]) }
    }

    #[test]
    fn tagging_another_corpus_needs_a_new_approval() {
        let approved = [tagging("a"), tagging("b"), DestinationSpec { format: AlertFormat::Json, ..tagging("a") }];
        assert_eq!(approved.map(|it| tagging("a").keeps_approval_of(&it)), [true, false, false]);
    }

    #[test]
    fn another_role_needs_a_new_approval() {
        let specs = [Some("arn:a"), Some("arn:b"), None]
            .map(|arn| DestinationSpec { role_arn: arn.map(str::to_owned), ..tagging("a") });
        assert_eq!(specs.each_ref().map(|it| specs[0].keeps_approval_of(it)), [true, false, false]);
        assert_eq!(serde_json::to_value(&specs[2]).unwrap().get("role_arn"), None);
    }

    #[test]
    fn each_field_is_validated() {
        let valid = DestinationSpec::new(AlertFormat::Slack, "https://example.org:443".to_owned(), Sealed::new([1]));
        assert_eq!((valid.validate(), valid.max_per_rule_per_hour), (Ok(()), 10));
        for (spec, expected) in [
            (DestinationSpec { origin: "https://example.org/secret".to_owned(), ..valid.clone() }, "path"),
            (DestinationSpec { batch_size: 0, ..valid.clone() }, "batch size"),
            (DestinationSpec { batch_size: 1_001, ..valid.clone() }, "batch size"),
            (DestinationSpec { web_url: Some("javascript:alert(1)".to_owned()), ..valid.clone() }, "web URL"),
            (DestinationSpec { sealed: Sealed::new([]), ..valid.clone() }, "encrypted"),
            (DestinationSpec { ca_pem: Some("text".to_owned()), ..valid.clone() }, "PEM"),
            (DestinationSpec { verdicts: true, ..valid.clone() }, "json or splunk-hec"),
            (DestinationSpec { format: AlertFormat::S3Tags, ..valid.clone() }, "exactly one corpus"),
            (DestinationSpec { unscanned: true, ..tagging("a") }, "only verdicts"),
            (DestinationSpec { role_arn: Some("arn:a".to_owned()), ..valid.clone() }, "only an s3-tags"),
            (DestinationSpec { role_arn: Some("tagger".to_owned()), ..tagging("a") }, "must look like"),
            (DestinationSpec { role_arn: Some("arn:a b".to_owned()), ..tagging("a") }, "must look like"),
        ] {
            assert!(spec.validate().unwrap_err().contains(expected), "{spec:?}");
        }
    }
}
