//! Decides which version a rollback restores.

use protocol::v1;
use types::Name;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("ruleset {ruleset} has no stored version {version}; `dragnet rules show {ruleset}` lists its versions")]
    NoSuchVersion { ruleset: Name, version: u32 },
    #[error("ruleset {ruleset} has no earlier version with other sources, or it was garbage collected")]
    NoEarlierSources { ruleset: Name },
}

/// Returns the number of a ruleset's current version.
pub fn current_version(ruleset: &v1::Ruleset) -> u32 {
    ruleset.versions.last().map_or(0, number)
}

/// Returns `wanted` if that version is stored. Without it, returns the newest version whose sources or engine differ
/// from the current ones. That skips the versions that overrides and approvals add.
pub fn earlier_version(name: &Name, ruleset: &v1::Ruleset, wanted: Option<u32>) -> Result<u32, Error> {
    let mut newest_first = ruleset.versions.iter().rev();
    let Some(version) = wanted else {
        let current = newest_first.next().map(digest);
        let earlier = newest_first.find(|version| Some(digest(version)) != current);
        return earlier.map(number).ok_or_else(|| Error::NoEarlierSources { ruleset: name.clone() });
    };
    if newest_first.any(|stored| number(stored) == version) {
        Ok(version)
    } else {
        Err(Error::NoSuchVersion { ruleset: name.clone(), version })
    }
}

fn number(version: &v1::RulesetVersion) -> u32 {
    version.version.as_ref().map_or(0, |version| version.number)
}

fn digest(version: &v1::RulesetVersion) -> Option<&[u8]> {
    version.version.as_ref().map(|version| version.digest.as_slice())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a ruleset from the number and digest of each version.
    fn ruleset(versions: &[(u32, u8)]) -> v1::Ruleset {
        let version = |&(number, digest): &(u32, u8)| v1::RulesetVersion {
            version: Some(v1::VersionRef { number, digest: vec![digest] }),
            ..Default::default()
        };
        v1::Ruleset { versions: versions.iter().map(version).collect(), ..Default::default() }
    }

    #[test]
    fn previous_sources_skip_versions_with_the_same_digest() {
        let name: Name = "team".parse().unwrap();
        let team = ruleset(&[(2, 1), (3, 1), (4, 2), (5, 2)]);
        assert_eq!(earlier_version(&name, &team, None), Ok(3));
        assert_eq!(earlier_version(&name, &team, Some(2)), Ok(2));
        let collected = Error::NoSuchVersion { ruleset: name.clone(), version: 1 };
        assert_eq!(earlier_version(&name, &team, Some(1)), Err(collected));
        let none = Error::NoEarlierSources { ruleset: name.clone() };
        assert_eq!(earlier_version(&name, &ruleset(&[(1, 1), (2, 1)]), None), Err(none));
    }
}
