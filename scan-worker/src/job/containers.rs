//! Lets a new ruleset version run only its new rules on a container whose members have all been scanned.
//!
//! The leader asks for all rules on every incomplete archive. Each update of a hash list would read all containers.

use super::{Target, merge::Prior};
use crate::pool::SegmentFiles;

impl Target {
    /// Keeps the earlier results of the archives that lack only a container's own bytes, unless the settings differ.
    pub(super) fn reuse_containers(&mut self, prior: &Prior, files: &SegmentFiles) {
        if self.from.is_none_or(|from| from == self.to) {
            return;
        }
        for (file, archive) in self.archives.incomplete() {
            if archive.has_all_members()
                && Some(archive.settings) == files.unpack_settings()
                && !files.gone.contains(&file)
                && prior.rule_failures.iter().all(|failure| failure.file != file.0)
            {
                self.excepted.remove(&file);
            }
        }
    }
}
