//! Gives separate IDs to twins: archive members that have the same name but different content.
//!
//! One member keeps the shared ID. The others get a mark in [`Finding::id_namespace`], which is a NUL and the member's
//! SHA-256 in hex. Earlier releases preserve that column, and derive the same IDs from it.

use types::{Digest, Member};

use crate::{Finding, FindingId};

type HashMap<K, V> = std::collections::HashMap<K, V, foldhash::fast::RandomState>;

const SEPARATOR: char = '\0';

impl Finding {
    /// Returns [`Self::namespace_in_id`] without the mark of [`mark_twins`].
    pub fn base_namespace(&self) -> &str {
        self.before_mark().unwrap_or_else(|| self.namespace_in_id())
    }

    /// Returns the ID that the finding would have without the mark of [`mark_twins`].
    pub fn shared_id(&self) -> FindingId {
        self.id_in(self.base_namespace())
    }

    /// Returns the namespace that precedes the mark, or `None` if the finding has no mark.
    fn before_mark(&self) -> Option<&str> {
        let (namespace, hash) = self.id_namespace.as_deref()?.rsplit_once(SEPARATOR)?;
        hash.parse::<Digest>().is_ok().then_some(namespace)
    }
}

/// Marks the findings that would share an ID with other content in the same archive. Never removes a mark.
///
/// An ID stays with the content that has it in `earlier`, and otherwise goes to the member that is encoded first.
pub fn mark_twins(rows: &mut [Finding], earlier: &[Finding]) {
    for (index, hash) in twins(rows, earlier) {
        let row = &mut rows[index];
        row.id_namespace = Some(format!("{}{SEPARATOR}{hash}", row.namespace_in_id()));
    }
}

/// Returns the position and member hash of each row that needs a mark.
fn twins(rows: &[Finding], earlier: &[Finding]) -> Vec<(usize, Digest)> {
    // In reverse, so that the first row with an ID wins.
    let owners: HashMap<Place<'_>, &Member> = earlier.iter().rev().filter_map(unmarked).collect();
    let mut groups: HashMap<_, Vec<(&Member, usize)>> = HashMap::default();
    for (index, row) in rows.iter().enumerate() {
        if let Some((place, member)) = unmarked(row) {
            groups.entry((row.file, place)).or_default().push((member, index));
        }
    }
    let mut twins = Vec::new();
    for ((_, place), mut members) in groups {
        members.sort_unstable();
        let owner = owners.get(&place).copied().unwrap_or(members[0].0).sha256;
        twins.extend(members.iter().map(|(member, index)| (*index, member.sha256)).filter(|(_, hash)| *hash != owner));
    }
    twins
}

/// The inputs of a finding's ID. Comparing them saves a SHA-256 for each decoded row.
#[derive(PartialEq, Eq, Hash)]
struct Place<'a> {
    names: [&'a str; 5],
    path: &'a [u8],
    sha256: Digest,
    member: &'a [String],
}

/// Returns the place and member of a finding that is in an archive and has no mark.
fn unmarked(row: &Finding) -> Option<(Place<'_>, &Member)> {
    let member = row.member.as_ref().filter(|_| row.before_mark().is_none())?;
    let names = row.id_names(row.namespace_in_id());
    Some((Place { names, path: &row.path, sha256: row.sha256, member: &member.path }, member))
}
