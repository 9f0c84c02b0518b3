//! The configuration of an alert destination.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::{
    AlertFilter, Sealed, check_header_name,
    endpoint::{check_ca_pem, check_url},
};

/// The protocol and payload format of a destination's alerts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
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
}

impl AlertFormat {
    pub const ALL: [Self; 5] = [Self::Json, Self::Ocsf, Self::Ecs, Self::SplunkHec, Self::Slack];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Json => "json",
            Self::Ocsf => "ocsf",
            Self::Ecs => "ecs",
            Self::SplunkHec => "splunk-hec",
            Self::Slack => "slack",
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
        found.ok_or_else(|| "unknown alert format; use json, ocsf, ecs, splunk-hec or slack".to_owned())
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
        }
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
        check_ca_pem(self.ca_pem.as_deref())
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
        ] {
            assert!(spec.validate().unwrap_err().contains(expected), "{spec:?}");
        }
    }
}
