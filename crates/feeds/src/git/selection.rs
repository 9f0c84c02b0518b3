//! Selects the rule files in a git commit. The selection matches what `dragnet rules push PATH` would read in a
//! checkout.

use std::collections::BTreeSet;

use types::MAX_RULESET_BYTES;

use super::output::Blob;

const MAX_FILES: usize = 20_000;
/// Maximum total size of the possible hash lists that are read only to report them.
const MAX_LIST_BYTES: usize = 8 << 20;

/// The files to read from a commit, with running totals for the size limits. Paths are relative to the feed's
/// configured directory.
pub(super) struct Selection {
    pub(super) rules: Vec<Blob>,
    /// The remaining files, which are not rule files and have not been selected for an `include` directive.
    others: Vec<Blob>,
    /// Whether the feed's path names one file.
    is_file: bool,
    /// Whether hash lists are loaded like rule files.
    hash_lists: bool,
    files: usize,
    bytes: usize,
}

impl Selection {
    /// Selects the rule files at `path`, which is a directory or a single file. The error is a message that explains
    /// why the commit is rejected.
    pub(super) fn new(blobs: Vec<Blob>, path: &str, hash_lists: bool) -> Result<Self, String> {
        let path = path.trim_matches('/');
        let is_file = blobs.iter().any(|blob| blob.path == path);
        let (dir, file) = if is_file { path.rsplit_once('/').unwrap_or(("", path)) } else { (path, "") };
        let prefix = if dir.is_empty() { String::new() } else { format!("{dir}/") };
        let below = blobs.into_iter().filter_map(|blob| {
            let path = blob.path.strip_prefix(&prefix)?.to_owned();
            path.split('/').all(|name| !matches!(name, "" | "." | "..")).then_some(Blob { path, ..blob })
        });
        let (rules, others): (Vec<_>, Vec<_>) =
            below.partition(|blob| if is_file { blob.path == file } else { rules::is_rule_path(&blob.path) });
        let has_lists = hash_lists && others.iter().any(|blob| rules::is_list_path(&blob.path));
        match (rules.is_empty() && !has_lists, others.is_empty(), path) {
            (false, _, _) => {}
            (true, _, "") => return Err("the commit has no .yar or .yara files".to_owned()),
            (true, true, _) => {
                return Err(format!(
                    "the commit has no file or directory {path:?}; submodules and links out of it are not followed"
                ));
            }
            (true, false, _) => return Err(format!("the commit has no .yar or .yara files in {path:?}")),
        }
        let mut selection = Self { rules: Vec::new(), others, is_file, hash_lists, files: 0, bytes: 0 };
        selection.count(&rules)?;
        Ok(Self { rules, ..selection })
    }

    /// Returns the files whose base names are in `names`, skipping files that an earlier call returned.
    ///
    /// This finds the targets of `include` directives, and possibly unrelated files with the same names. Those are
    /// harmless, because the rule loader resolves the full paths.
    pub(super) fn take_includes(&mut self, names: &BTreeSet<String>) -> Result<Vec<Blob>, String> {
        let taken: Vec<_> = self.others.extract_if(.., |blob| names.contains(base_name(&blob.path))).collect();
        self.count(&taken)?;
        Ok(taken)
    }

    /// Takes the remaining files that are named like hash lists. Returns the smallest ones that fit the limits, and the
    /// paths of the others. If the lists are to be loaded, fails unless all of them fit.
    pub(super) fn take_lists(&mut self) -> Result<(Vec<Blob>, Vec<String>), String> {
        let is_list = |blob: &mut Blob| !self.is_file && rules::is_list_path(&blob.path);
        let mut lists: Vec<_> = self.others.extract_if(.., is_list).collect();
        if self.hash_lists {
            self.count(&lists)?;
            return Ok((lists, Vec::new()));
        }
        lists.sort_by_key(|blob| blob.bytes);
        let mut room = MAX_LIST_BYTES.min(MAX_RULESET_BYTES.saturating_sub(self.bytes));
        let fits = |blob: &&Blob| room.checked_sub(blob.bytes).map(|left| room = left).is_some();
        let count = lists.iter().take(MAX_FILES.saturating_sub(self.files)).take_while(fits).count();
        let unread = lists.split_off(count).into_iter().map(|blob| blob.path).collect();
        Ok((lists, unread))
    }

    /// Returns the files that have the extension of another tool's rules, and that no file has included so far.
    pub(super) fn misnamed(&self) -> impl Iterator<Item = &str> {
        let paths = self.others.iter().map(|blob| blob.path.as_str());
        paths.filter(|path| !self.is_file && rules::is_other_rule_path(path))
    }

    fn count(&mut self, blobs: &[Blob]) -> Result<(), String> {
        self.files += blobs.len();
        self.bytes = blobs.iter().map(|blob| blob.bytes).fold(self.bytes, usize::saturating_add);
        if self.files > MAX_FILES || self.bytes > MAX_RULESET_BYTES {
            let mib = MAX_RULESET_BYTES >> 20;
            return Err(format!(
                "the rules exceed the limit of {MAX_FILES} files or {mib} MiB; set the feed's path to a subdirectory"
            ));
        }
        Ok(())
    }
}

/// Returns the base names of the files named by `include` directives in `contents`.
pub(super) fn included_names(contents: &[Vec<u8>]) -> BTreeSet<String> {
    let names = contents
        .iter()
        .flat_map(|content| rules::include_names(&String::from_utf8_lossy(&types::text::to_utf8(content))));
    names.map(|name| base_name(&name).to_owned()).collect()
}

fn base_name(path: &str) -> &str {
    path.rsplit(['/', '\\']).next().unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATHS: [&str; 7] =
        ["top.yar", "yara2/x.yar", "yara/a.yar", "yara/.ci/t.yar", "yara/lib/base.inc", "yara/../up.yar", "doc/README"];

    fn select(path: &str, bytes: usize) -> Result<Selection, String> {
        Selection::new(PATHS.map(|path| Blob { path: path.to_owned(), id: String::new(), bytes }).into(), path, false)
    }

    fn paths(blobs: &[Blob]) -> Vec<&str> {
        blobs.iter().map(|blob| blob.path.as_str()).collect()
    }

    #[test]
    fn selects_the_rule_files_of_a_directory_or_one_file() {
        assert_eq!(paths(&select("", 1).unwrap().rules), ["top.yar", "yara2/x.yar", "yara/a.yar"]);
        assert_eq!(paths(&select("yara/", 1).unwrap().rules), ["a.yar"]);
        assert_eq!(paths(&select("yara/lib/base.inc", 1).unwrap().rules), ["base.inc"]);
        assert_eq!(paths(&select("top.yar", 1).unwrap().rules), ["top.yar"]);
        assert_eq!(
            select("yar", 1).err().unwrap(),
            "the commit has no file or directory \"yar\"; submodules and links out of it are not followed"
        );
        assert_eq!(select("doc", 1).err().unwrap(), "the commit has no .yar or .yara files in \"doc\"");
    }

    #[test]
    fn lists_beside_rules_are_read_or_named_but_never_exceed_a_limit() {
        let blobs = [("a.yar", 1), ("big.csv", MAX_LIST_BYTES), ("iocs/b.TXT", 1), (".ci/c.txt", 1), ("README", 1)];
        let blobs = blobs.map(|(path, bytes)| Blob { path: path.to_owned(), id: String::new(), bytes });
        let (read, unread) = Selection::new(blobs.to_vec(), "", false).unwrap().take_lists().unwrap();
        assert_eq!((paths(&read), unread), (vec!["iocs/b.TXT"], vec!["big.csv".to_owned()]));
        assert_eq!(Selection::new(blobs.to_vec(), "a.yar", false).unwrap().take_lists(), Ok((Vec::new(), Vec::new())));
    }

    #[test]
    fn lists_to_load_need_no_rule_file_and_must_all_fit() {
        let take = |bytes| {
            let blobs =
                ["a.csv", "b.md5", "README"].map(|path| Blob { path: path.to_owned(), id: String::new(), bytes });
            Selection::new(blobs.into(), "", true).unwrap().take_lists()
        };
        assert_eq!(paths(&take(MAX_LIST_BYTES).unwrap().0), ["a.csv", "b.md5"]);
        assert!(take(MAX_RULESET_BYTES).unwrap_err().contains("64 MiB"));
    }

    #[test]
    fn includes_are_selected_once_and_count_towards_the_limit() {
        let names =
            included_names(&[b"include \"lib\\base.inc\" include \"../top.yar\" // include \"t.yar\"".to_vec()]);
        let mut selection = select("yara", 1).unwrap();
        assert_eq!(paths(&selection.take_includes(&names).unwrap()), ["lib/base.inc"]);
        assert_eq!(selection.take_includes(&names), Ok(Vec::new()));
        assert!(select("yara", MAX_RULESET_BYTES).unwrap().take_includes(&names).unwrap_err().contains("64 MiB"));
        assert!(select("", usize::MAX).is_err());
    }
}
