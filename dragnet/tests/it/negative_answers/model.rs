//! The files, rules and policy that the test has created, and the answers that follow from them.

use std::collections::{BTreeMap, BTreeSet};

/// Each word is also the name of the rule that matches it.
pub(super) const WORDS: [&str; 3] = ["amber", "birch", "cedar"];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Plain,
    /// An archive whose member has the text.
    Archive,
    /// An encrypted archive whose member has the text as its name too, so that rules match the archive itself.
    Encrypted,
    TooLarge,
}

#[derive(Clone, Debug)]
pub(super) struct File {
    pub(super) kind: Kind,
    /// Some of [`WORDS`], and a number that no other file has.
    pub(super) text: String,
    /// A hash of the file, or of its member if it is an archive.
    pub(super) hash: String,
}

/// A finding's file and rule.
pub(super) type Match = (String, String);

/// An item that is in progress, or whose file was changed or deleted while it was open.
#[derive(Debug)]
pub(super) struct Work {
    /// The ID of one of its findings.
    pub(super) id: String,
    pub(super) file: String,
    pub(super) rule: String,
    pub(super) is_started: bool,
}

#[derive(Default, Debug)]
pub(super) struct Model {
    pub(super) files: BTreeMap<String, File>,
    pub(super) rules: BTreeSet<&'static str>,
    pub(super) disabled: BTreeSet<&'static str>,
    /// The ID of each suppressed rule's suppression.
    pub(super) suppressed: BTreeMap<&'static str, String>,
    /// The items that must stay in the inbox, by item ID.
    pub(super) open_work: BTreeMap<String, Work>,
}

impl Kind {
    pub(super) const ALL: [Self; 4] = [Self::Plain, Self::Archive, Self::Encrypted, Self::TooLarge];

    /// Returns the kind of gap that hides the content from scans and look-ups, if any does.
    pub(super) fn gap(self) -> Option<&'static str> {
        match self {
            Self::Plain | Self::Archive => None,
            Self::Encrypted => Some("incomplete_archives"),
            Self::TooLarge => Some("too_large"),
        }
    }
}

impl Model {
    /// Returns the matches of the enabled rules in the files that exist.
    pub(super) fn matches(&self) -> BTreeSet<Match> {
        let mut matches = BTreeSet::new();
        for (name, file) in self.files.iter().filter(|(_, file)| file.kind != Kind::TooLarge) {
            let rules = self.rules.difference(&self.disabled).filter(|word| file.text.contains(**word));
            matches.extend(rules.map(|rule| (name.clone(), (*rule).to_owned())));
        }
        matches
    }

    /// Returns the files that exist and cannot be scanned completely.
    pub(super) fn unscanned(&self) -> BTreeSet<String> {
        self.files.iter().filter(|(_, file)| file.kind.gap().is_some()).map(|(name, _)| name.clone()).collect()
    }

    pub(super) fn is_hidden(&self, rule: &str) -> bool {
        self.disabled.contains(rule) || self.suppressed.contains_key(rule)
    }
}
