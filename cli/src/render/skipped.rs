//! Formats the counts of entries that a listing skipped.

use types::Skipped;

use crate::render::{count, plural};

/// Formats the nonzero counts, most serious first, as in `1 directory or file unreadable, 2 special files`. Returns an
/// empty string if nothing was skipped.
pub fn text(skipped: Skipped) -> String {
    let Skipped { special, symlinks, unreadable, vanished, filtered } = skipped;
    let dirs = if unreadable == 1 { "directory or file" } else { "directories or files" };
    let parts = [
        (unreadable, format!("{} {dirs} unreadable", count(unreadable))),
        (special, plural(special, "special file")),
        (symlinks, plural(symlinks, "symbolic link")),
        (vanished, format!("{} deleted during the listing", count(vanished))),
        (filtered, format!("{} filtered out by include and exclude patterns", plural(filtered, "file"))),
    ];
    let nonzero: Vec<_> = parts.into_iter().filter(|(number, _)| *number > 0).map(|(_, part)| part).collect();
    nonzero.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zero_counts_are_omitted() {
        let skipped = Skipped { special: 2, symlinks: 1, unreadable: 1, vanished: 0, filtered: 0 };
        assert_eq!(text(skipped), "1 directory or file unreadable, 2 special files, 1 symbolic link");
        assert_eq!(text(Skipped::default()), "");
        let filtered = Skipped { filtered: 3, ..Skipped::default() };
        assert_eq!(text(filtered), "3 files filtered out by include and exclude patterns");
    }
}
