//! The catalog of public feeds that the CLI and the web UI offer by name.

use types::{Conventions, FeedSource, Severity};

/// A well-known git repository of rules, and the settings that it needs. Its rules run on either engine.
#[derive(Debug, PartialEq, Eq)]
pub struct PublicFeed {
    /// The name by which users select the feed, which is also that of its ruleset.
    pub name: &'static str,
    pub title: &'static str,
    pub description: &'static str,
    pub licence: &'static str,
    /// The URL of the repository's home page.
    pub homepage: &'static str,
    /// The directory with the rules. Empty for the whole repository.
    pub path: &'static str,
    pub conventions: Conventions,
    /// Whether to load the hash lists beside the rule files.
    pub hash_lists: bool,
    /// Whether to skip rules that do not compile, such as those that need another scanner's modules or variables.
    pub skip_invalid: bool,
    /// The severity of the rules that state none.
    pub default_severity: Severity,
}

/// The public feeds. Most of their rules detect malware, so their default severity is high.
pub const PUBLIC_FEEDS: &[PublicFeed] = &[
    PublicFeed {
        name: "signature-base",
        title: "Signature-Base",
        description: "The rules of the LOKI and THOR Lite scanners.",
        licence: "Detection Rule License 1.1, unless a rule names another",
        homepage: "https://github.com/Neo23x0/signature-base",
        path: "yara",
        conventions: Conventions::Thor,
        hash_lists: false,
        skip_invalid: true,
        default_severity: Severity::High,
    },
    PublicFeed {
        name: "reversinglabs",
        title: "ReversingLabs",
        description: "Rules for malware families.",
        licence: "MIT",
        homepage: "https://github.com/reversinglabs/reversinglabs-yara-rules",
        path: "yara",
        conventions: Conventions::Dragnet,
        hash_lists: false,
        skip_invalid: true,
        default_severity: Severity::High,
    },
    PublicFeed {
        name: "eset",
        title: "ESET",
        description: "Rules and hashes from ESET's published investigations.",
        licence: "BSD 2-Clause",
        homepage: "https://github.com/eset/malware-ioc",
        path: "",
        conventions: Conventions::Dragnet,
        hash_lists: true,
        skip_invalid: true,
        default_severity: Severity::High,
    },
];

impl PublicFeed {
    /// Returns the feed with this name, ignoring ASCII case.
    pub fn find(name: &str) -> Option<&'static Self> {
        PUBLIC_FEEDS.iter().find(|feed| feed.name.eq_ignore_ascii_case(name))
    }

    pub fn clone_url(&self) -> String {
        format!("{}.git", self.homepage)
    }

    pub fn licence_url(&self) -> String {
        format!("{}/blob/HEAD/LICENSE", self.homepage)
    }

    /// Returns the feed's directory on the repository's default branch.
    pub fn source(&self) -> FeedSource {
        FeedSource::Git { url: self.clone_url(), reference: String::new(), path: self.path.to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_feed_has_a_unique_ruleset_name_and_a_valid_source() {
        for feed in PUBLIC_FEEDS {
            assert!(feed.name.parse::<types::Name>().is_ok(), "{}", feed.name);
            assert_eq!(PublicFeed::find(&feed.name.to_uppercase()), Some(feed));
            assert_eq!(feed.source().validate(None), Ok(()));
        }
    }
}
