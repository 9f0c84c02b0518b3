//! The effects of disabled rules on a scan: on cache keys, on earlier findings, and on the files to scan again.

use std::collections::BTreeSet;

use corpus::{Contents, Identities};
use findings::Finding;
use types::{Digest, DisabledRules, FileOrdinal};

use super::{Target, merge::Prior};

/// Returns a digest that identifies the rules of the `artifact` without the `disabled` ones.
pub(super) fn rules_digest(artifact: Digest, disabled: &DisabledRules) -> Digest {
    if disabled.is_empty() {
        return artifact;
    }
    let entries: Vec<_> = disabled.entries().map(|entry| entry.to_string()).collect();
    Digest::of_parts(
        [&b"disabled rules"[..], &artifact.as_bytes()[..]].into_iter().chain(entries.iter().map(String::as_bytes)),
    )
}

impl Target {
    /// Identifies the rules that the old and the new version run.
    pub(super) fn rules_digests(&self) -> (Option<Digest>, Digest) {
        let from = self.from.map(|from| rules_digest(from.digest, &self.disabled.from));
        (from, rules_digest(self.to.digest, &self.disabled.to))
    }

    /// Returns whether the new version does not run the finding's rule.
    pub(super) fn disables(&self, row: &Finding) -> bool {
        self.disabled.to.contains(&row.namespace, &row.rule)
    }

    /// Returns the files with an incomplete result that a newly disabled rule may have caused, by using up their time
    /// or their limit on matches.
    pub(super) fn hindered_files(&self, prior: &Prior, identities: &Identities) -> BTreeSet<FileOrdinal> {
        if self.from.is_none() || self.disabled.to.is_subset(&self.disabled.from) {
            return BTreeSet::new();
        }
        let is_newly_disabled =
            |row: &Finding| self.disables(row) && !self.disabled.from.contains(&row.namespace, &row.rule);
        let had_matches = prior.rows.iter().any(is_newly_disabled);
        let truncated = prior.rows.iter().filter(|row| had_matches && row.matches_truncated && !self.disables(row));
        // An archive that was scanned completely is known only as a part of the totals, which would count it twice.
        let is_repeatable = |file: &FileOrdinal| {
            self.archives.files == 0
                || identities.get(*file).is_some_and(|it| matches!(it.contents, Contents::NotArchive { .. }))
        };
        let failed = prior.rule_failures.iter().map(|failure| FileOrdinal(failure.file));
        truncated.map(|row| FileOrdinal(row.file)).filter(is_repeatable).chain(failed).collect()
    }
}
