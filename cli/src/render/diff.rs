//! Formats changes to rule files as unified diffs.

use std::time::Duration;

use client::feeds::SourceChange;
use similar::TextDiff;
use tokio::time::Instant;

use super::one_line;

/// Time to spend on finding the shortest diffs, which can take quadratic time. Later diffs are correct, but longer.
const DIFF_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns each file with its diff.
pub fn unified_diffs(files: &[SourceChange]) -> impl Iterator<Item = (&SourceChange, String)> {
    let deadline = Instant::now() + DIFF_TIMEOUT;
    files.iter().map(move |file| (file, unified_diff(file, deadline)))
}

/// Formats the changes to a file. CRLF is read as LF, so that a change of line endings does not hide the others.
fn unified_diff(file: &SourceChange, deadline: Instant) -> String {
    let side = |text: &Option<String>, prefix: &str| match text {
        Some(text) => (format!("{prefix}/{}", one_line(&file.path)), text.replace("\r\n", "\n")),
        None => ("/dev/null".to_owned(), String::new()),
    };
    let ((old_name, old), (new_name, new)) = (side(&file.before, "a"), side(&file.after, "b"));
    let diff = TextDiff::configure().deadline(deadline.into_std()).diff_lines(old.as_str(), new.as_str());
    let is_edit = file.before.is_some() && file.after.is_some();
    let note = if is_edit && old == new { "\\ Only the line endings differ\n" } else { "" };
    format!("--- {old_name}\n+++ {new_name}\n{note}{}", diff.unified_diff())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn diff(before: Option<&str>, after: Option<&str>) -> String {
        let (before, after) = (before.map(str::to_owned), after.map(str::to_owned));
        unified_diff(&SourceChange { path: "x\n.yar".to_owned(), before, after }, Instant::now() + 100 * DIFF_TIMEOUT)
    }

    #[test]
    fn diff_shows_added_edited_and_removed_files() {
        assert_eq!(diff(None, Some("a\n")), "--- /dev/null\n+++ b/x\\n.yar\n@@ -0,0 +1 @@\n+a\n");
        assert_eq!(diff(Some("a\n"), None), "--- a/x\\n.yar\n+++ /dev/null\n@@ -1 +0,0 @@\n-a\n");
        let header = "--- a/x\\n.yar\n+++ b/x\\n.yar\n";
        assert_eq!(diff(Some("a\nb\n"), Some("a\r\nc\r\n")), format!("{header}@@ -1,2 +1,2 @@\n a\n-b\n+c\n"));
        assert_eq!(diff(Some("a\n"), Some("a\r\n")), format!("{header}\\ Only the line endings differ\n"));
    }
}
