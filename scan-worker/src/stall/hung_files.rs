//! Remembers the files that did not answer while their storage did, so that the next attempt finishes without them.

use std::{collections::VecDeque, time::Duration};

use corpus::FileEntry;
use types::Lock as _;

use super::{Activity, limits::Location};

/// Maximum number of files that a worker remembers. The oldest is forgotten first.
const MAX_FILES: usize = 1_024;
/// Time after which a file is read again in any case. It spans several of the leader's longest backoffs.
const MAX_AGE: Duration = Duration::from_secs(6 * 3_600);

/// The hung files of all corpora, oldest first.
#[derive(Debug, Default)]
pub(super) struct HungFiles(VecDeque<HungFile>);

#[derive(Debug)]
struct HungFile {
    location: Location,
    /// Includes the etag, so a file that has been replaced is read.
    entry: FileEntry,
    age: Duration,
    /// Whether a scan has finished with the file as `unreadable`.
    is_reported: bool,
}

impl HungFiles {
    pub(super) fn insert(&mut self, location: &Location, entry: &FileEntry) {
        self.0.retain(|file| !file.is(location, entry));
        if self.0.len() == MAX_FILES {
            self.0.pop_front();
        }
        let location = location.clone();
        let entry = entry.clone();
        self.0.push_back(HungFile { location, entry, age: Duration::ZERO, is_reported: false });
    }

    pub(super) fn contains(&self, location: &Location, entry: &FileEntry) -> bool {
        self.0.iter().any(|file| file.is(location, entry))
    }

    /// Returns the keys of a corpus's hung files.
    pub(super) fn keys(&self, location: &Location) -> impl Iterator<Item = &Vec<u8>> {
        self.0.iter().filter(move |file| file.location == *location).map(|file| &file.entry.key)
    }

    /// Marks a file as reported. Returns `false` if it is not in the table.
    fn report(&mut self, location: &Location, entry: &FileEntry) -> bool {
        let Some(file) = self.0.iter_mut().find(|file| file.is(location, entry)) else { return false };
        file.is_reported = true;
        true
    }

    /// Forgets the files that are too old, and the reported ones for which no thread still waits.
    pub(super) fn expire(&mut self, elapsed: Duration, is_awaited: impl Fn(&Location, &[u8]) -> bool) {
        self.0.retain_mut(|file| {
            file.age += elapsed;
            file.age < MAX_AGE && (!file.is_reported || is_awaited(&file.location, &file.entry.key))
        });
    }
}

impl HungFile {
    fn is(&self, location: &Location, entry: &FileEntry) -> bool {
        self.entry == *entry && self.location == *location
    }
}

/// Returns whether the current job must treat a file of its corpus as `unreadable`, without accessing it.
pub(crate) fn is_hung(entry: &FileEntry) -> bool {
    let Some(activity) = Activity::current() else { return false };
    let location = activity.0.location.locked();
    activity.0.watchdog.hung_files().contains(&location, entry)
}

/// Like [`is_hung`], for a finished scan that reports the file as `unreadable`. A later scan may then read it again.
pub(crate) fn report_hung(entry: &FileEntry) -> bool {
    let Some(activity) = Activity::current() else { return false };
    let location = activity.0.location.locked();
    activity.0.watchdog.hung_files().report(&location, entry)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(number: usize) -> FileEntry {
        FileEntry { key: number.to_string().into_bytes(), size: 1, etag: String::new() }
    }

    #[test]
    fn file_is_forgotten_once_it_is_reported_and_not_awaited_or_too_old() {
        let mut files = HungFiles::default();
        let location = Location::default();
        (0..3).for_each(|number| files.insert(&location, &entry(number)));
        assert_eq!([0, 1, 3].map(|number| files.report(&location, &entry(number))), [true, true, false]);
        files.expire(MAX_AGE / 2, |_, key| key == b"1");
        assert_eq!([0, 1, 2].map(|number| files.contains(&location, &entry(number))), [false, true, true]);
        files.expire(MAX_AGE / 2, |_, _| true);
        assert_eq!(files.keys(&location).count(), 0);
    }

    #[test]
    fn table_is_bounded_and_separates_corpora() {
        let mut files = HungFiles::default();
        let location = Location::default();
        (0..=MAX_FILES).for_each(|number| files.insert(&location, &entry(number)));
        assert_eq!([0, 1].map(|number| files.contains(&location, &entry(number))), [false, true]);
        assert!(!files.contains(&Location { url: "file:///other".to_owned(), ..location }, &entry(1)));
    }
}
