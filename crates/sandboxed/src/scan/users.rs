//! Resolves user IDs to names for rules that use the `owner` variable.

use std::collections::BTreeMap;

/// User names by UID. Read them before entering the sandbox.
#[derive(Debug, Default)]
pub(super) struct UserNames(BTreeMap<u32, String>);

impl UserNames {
    /// Reads `/etc/passwd`. The map is empty if the file cannot be read.
    pub(super) fn read() -> Self {
        Self::parse(&String::from_utf8_lossy(&std::fs::read("/etc/passwd").unwrap_or_default()))
    }

    fn parse(text: &str) -> Self {
        let parse_line = |line: &str| {
            let mut fields = line.split(':');
            let (name, _, uid) = (fields.next()?, fields.next()?, fields.next()?);
            Some((uid.parse().ok()?, name.to_owned()))
        };
        let mut names = BTreeMap::new();
        for (uid, name) in text.lines().filter_map(parse_line) {
            names.entry(uid).or_insert(name); // the first entry wins
        }
        Self(names)
    }

    /// Returns the user name for the UID `owner`, or the UID as text if the name is unknown. Returns an empty string if
    /// the file has no owner: see [`scanner::wire::owner_of`].
    pub(super) fn name_of(&self, owner: Option<u32>) -> String {
        let Some(owner) = owner else { return String::new() };
        self.0.get(&owner).cloned().unwrap_or_else(|| owner.to_string())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use scanner::wire::owner_of;

    use super::*;

    #[test]
    fn owner_is_name_or_uid_and_empty_for_unlinked_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let uid = file.as_file().metadata().unwrap().uid();
        let owner = owner_of(file.as_file());
        let users = UserNames::parse(&format!("# none\nme:x:{uid}:0::/:/bin/sh\nagain:x:{uid}:0::/:\nbad:x:y:"));
        assert_eq!(users.name_of(owner), "me");
        assert_eq!(UserNames::default().name_of(owner), uid.to_string());
        assert_eq!(users.name_of(owner_of(&tempfile::tempfile().unwrap())), "");
    }
}
