//! Treats a container whose members have all been scanned as complete, for new ruleset versions and for comparisons.
//!
//! The leader asks for all rules on every incomplete archive. Each update of a hash list would read all containers.

use std::collections::BTreeMap;

use findings::RuleFailureRecord;
use protocol::v1;
use types::{Exception, SegmentArchives};

use super::{Target, merge::Prior};
use crate::pool::SegmentFiles;

impl Target {
    /// Keeps the earlier results of the archives that lack only a container's own bytes, unless the settings differ.
    pub(super) fn reuse_containers(&mut self, prior: &Prior, files: &SegmentFiles) {
        if self.from.is_none_or(|from| from == self.to) {
            return;
        }
        let failed = self.files_with_failed_rules(prior);
        for (file, archive) in self.archives.incomplete() {
            if archive.has_all_members()
                && Some(archive.settings) == files.unpack_settings()
                && !files.gone.contains(&file)
                && !failed.contains(&file)
            {
                self.excepted.remove(&file);
            }
        }
    }
}

/// Returns the files of a result that lack only a container's own bytes, each with the size limit for scanned members.
pub(super) fn fully_unpacked(done: &v1::ScanDone, failures: &[RuleFailureRecord]) -> BTreeMap<u32, u64> {
    let archives = done.archives.clone().and_then(|archives| SegmentArchives::try_from(archives).ok());
    let mut files = BTreeMap::new();
    for (file, archive) in archives.iter().flat_map(SegmentArchives::incomplete) {
        let outcome = (file, Exception::TooLarge).into();
        if archive.has_all_members()
            && (done.excepted.contains(&outcome) || done.partly_scanned.contains(&outcome))
            && failures.iter().all(|failure| failure.file != file.0)
        {
            files.insert(file.0, archive.settings.max_member_bytes);
        }
    }
    files
}
