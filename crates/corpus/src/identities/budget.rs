//! Limits the size of member lists.

use types::{ArchiveLimits, SegmentDescriptor};

use super::{Contents, Identities, MemberIdentity};

/// The remaining room for listed archive members.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemberBudget {
    pub members: usize,
    /// Total size of the paths. Each name counts 4 bytes more than its length.
    pub path_bytes: usize,
}

impl MemberBudget {
    /// The limit for one archive in a scanner, and for one job in a worker per 256 MiB of its segment.
    pub const SCAN: Self = Self { members: 1 << 16, path_bytes: 8 << 20 };
    /// Replaces [`Self::SCAN`] in a corpus with a size limit for containers, for a segment of any size.
    pub const CONTAINER: Self = Self { members: 1 << 20, path_bytes: 192 << 20 };
    /// The limit for a stored object, which may combine several scans and compacted segments. It fits the members with
    /// and without findings that one job lists in the largest segment.
    pub const OBJECT: Self = Self::SCAN.times(2 * SegmentDescriptor::MAX_SCALE);

    /// Returns the limit for one archive that is unpacked with these `limits`.
    pub fn of_archive(limits: &ArchiveLimits) -> Self {
        if limits.max_container_bytes > 0 { Self::CONTAINER } else { Self::SCAN }
    }

    #[must_use]
    pub const fn times(self, factor: usize) -> Self {
        Self { members: factor * self.members, path_bytes: factor * self.path_bytes }
    }

    /// Deducts a member with this path. Returns `false`, and deducts nothing, if it does not fit.
    pub fn take(&mut self, path: &[String]) -> bool {
        let bytes = path.iter().map(|name| size_of::<u32>() + name.len()).sum::<usize>();
        let fits = self.members > 0 && bytes <= self.path_bytes;
        if fits {
            self.members -= 1;
            self.path_bytes -= bytes;
        }
        fits
    }
}

impl Identities {
    /// Returns whether all members fit in `budget`.
    pub fn fits(&self, mut budget: MemberBudget) -> bool {
        self.files.iter().flatten().flat_map(|file| file.contents.members()).all(|member| budget.take(&member.path))
    }

    /// Drops the members that exceed `budget`, and marks their archives as incomplete. Members with an MD5 are dropped
    /// last, because they include those with findings.
    pub fn limit_members(&mut self, mut budget: MemberBudget) {
        for has_md5 in [true, false] {
            let mut keep = |it: &MemberIdentity| it.hashes.md5.is_some() != has_md5 || budget.take(&it.path);
            for file in self.files.iter_mut().flatten() {
                if let Contents::Archive { is_complete, members, .. } = &mut file.contents {
                    let listed = members.len();
                    members.retain(&mut keep);
                    *is_complete &= members.len() == listed;
                }
            }
        }
    }
}
