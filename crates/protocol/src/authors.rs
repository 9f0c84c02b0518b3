//! Tells the rulesets of the Kubernetes operator from those of users.

use auth::managed::OPERATOR;

use crate::v1;

impl v1::Ruleset {
    /// Returns whether the operator pushed the current sources, which means that they came from a YaraRuleset.
    pub fn is_from_operator(&self) -> bool {
        let current = self.versions.last().map(digest);
        let mut same_sources = self.versions.iter().rev().take_while(|version| Some(digest(version)) == current);
        same_sources.any(|version| version.author == OPERATOR)
    }
}

fn digest(version: &v1::RulesetVersion) -> Option<&[u8]> {
    version.version.as_ref().map(|version| version.digest.as_slice())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a ruleset from the digest and author of each version.
    fn ruleset(versions: &[(u8, &str)]) -> v1::Ruleset {
        let version = |&(digest, author): &(u8, &str)| v1::RulesetVersion {
            version: Some(v1::VersionRef { number: 0, digest: vec![digest] }),
            author: author.to_owned(),
            ..Default::default()
        };
        v1::Ruleset { versions: versions.iter().map(version).collect(), ..Default::default() }
    }

    #[test]
    fn override_by_a_user_does_not_hide_the_operator() {
        assert!(ruleset(&[(1, "operator"), (1, "ada")]).is_from_operator());
        assert!(!ruleset(&[(1, "operator"), (2, "ada")]).is_from_operator());
    }
}
