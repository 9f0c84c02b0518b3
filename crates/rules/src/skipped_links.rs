//! Records the links that a feed does not follow, so that their rules are not lost silently.

use crate::{Problem, Severity};

/// Path of the generated rule file that holds the records.
const PATH: &str = "dragnet-skipped-links.yar";
/// Maximum number of links that are listed.
const MAX_LINKS: usize = 1000;

/// Returns the path and content of a file without rules that lists `links` as skipped files, or `None` if there are no
/// links.
pub fn skipped_links_file<'a>(links: impl Iterator<Item = &'a str>) -> Option<(&'static str, Vec<u8>)> {
    let record = |link: &str| {
        let problem = Problem::for_file(link, Severity::Warning, "feeds do not follow symbolic links and submodules");
        problem.to_skipped(link).to_comment()
    };
    let text: String = links.take(MAX_LINKS).map(record).collect();
    (!text.is_empty()).then(|| (PATH, text.into_bytes()))
}
