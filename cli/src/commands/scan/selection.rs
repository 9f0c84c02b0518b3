//! Selects the files to scan by name and size, and counts skipped entries.

use std::{
    fs::Metadata,
    io,
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
};

use corpus::GlobFilter;
use local_scan::{ListedFile, SkipReason, Walk};
use types::{Exception, Skipped};

use crate::render::{bytes, shell_quote};

#[derive(Debug, clap::Args)]
pub(super) struct Selection {
    /// Scan only files whose relative path matches, such as '**/*.exe'. '*' matches anything but '/', and '**/' matches
    /// any number of directories. A file given as an argument is matched by its name. May be repeated
    #[arg(long, value_name = "PATTERN", value_parser = pattern, conflicts_with = "stored")]
    include: Vec<String>,
    /// Skip files that match a pattern such as 'rules/**', even if they also match --include. May be repeated
    #[arg(long, value_name = "PATTERN", value_parser = pattern, conflicts_with = "stored")]
    exclude: Vec<String>,
    /// Size limit. Larger files are not scanned and are reported as too_large [default: 512MiB for objects in buckets,
    /// none for local files]
    #[arg(long, value_name = "SIZE", value_parser = types::parse::positive_size, conflicts_with = "on_cluster")]
    pub(super) max_file_size: Option<u64>,
}

/// Rejects patterns that can match no path.
fn pattern(text: &str) -> Result<String, String> {
    if text.split('/').any(|part| matches!(part, "" | "." | "..")) {
        return Err(
            "a pattern matches file paths relative to the scanned directory, so it must not start or end with \
                    '/' or have '.' or '..' as a component; write 'cache/**' for all files in the directory 'cache'"
                .to_owned(),
        );
    }
    Ok(text.to_owned())
}

impl Selection {
    pub(super) fn patterns(&self) -> GlobFilter {
        GlobFilter::new(&self.include, &self.exclude)
    }

    /// Returns whether a file that was named on the command line is selected.
    pub(super) fn has_file(&self, path: &Path) -> bool {
        self.patterns().matches(path.file_name().unwrap_or_default().as_bytes())
    }

    /// Passes the selected files of all targets to the callback `put`, until the callback returns `false`. Each
    /// directory that cannot be listed completely is reported through `unreadable`. Returns the counts of skipped
    /// entries.
    pub(super) fn list(
        &self,
        targets: &[(&Path, Metadata)],
        put: &mut dyn FnMut(ListedFile) -> bool,
        unreadable: &dyn Fn(&Path, &io::Error),
    ) -> Skipped {
        let patterns = self.patterns();
        // A pattern that ends in `**` and matches `dir/` matches everything in that directory.
        let trees: Vec<_> = self.exclude.iter().filter(|pattern| pattern.ends_with("**")).cloned().collect();
        let trees = GlobFilter::new(&[], &trees);
        let (mut skipped, mut excluded_files) = (Skipped::default(), 0);
        for (target, metadata) in targets {
            let mut offer = |file, is_selected: bool| {
                excluded_files += u64::from(!is_selected);
                !is_selected || put(self.apply_size_limit(file))
            };
            let wants_more = if metadata.is_dir() {
                let mut each = |file: ListedFile| {
                    let is_selected = patterns.matches(relative_key(target, &file.path));
                    offer(file, is_selected)
                };
                let mut skip = |path: &Path, reason: SkipReason| {
                    let key = relative_key(target, path);
                    let is_selected = match reason {
                        _ if key.is_empty() => true,
                        SkipReason::Unreadable(_) | SkipReason::PseudoFs => trees.matches(&[key, b"/"].concat()),
                        // Apply only the exclude patterns to a link to a directory. Files in that directory may match
                        // `--include` even if the link's own path does not.
                        SkipReason::Symlink if path.is_dir() => {
                            trees.matches(&[key, b"/"].concat()) && GlobFilter::new(&[], &self.exclude).matches(key)
                        }
                        SkipReason::Symlink | SkipReason::Special | SkipReason::Vanished => patterns.matches(key),
                    };
                    match reason {
                        _ if !is_selected => skipped.filtered += 1,
                        SkipReason::Unreadable(error) => {
                            skipped.unreadable += 1;
                            unreadable(path, &error);
                        }
                        SkipReason::Symlink => skipped.symlinks += 1,
                        SkipReason::Special | SkipReason::PseudoFs => skipped.special += 1,
                        SkipReason::Vanished => skipped.vanished += 1,
                    }
                };
                Walk { recursive: true, follow_links: false }.visit(target, &mut each, &mut skip)
            } else {
                offer(ListedFile::at_path(target.to_path_buf(), metadata.len()), self.has_file(target))
            };
            if !wants_more {
                break;
            }
        }
        skipped.filtered += excluded_files;
        skipped
    }

    fn apply_size_limit(&self, file: ListedFile) -> ListedFile {
        match self.max_file_size {
            Some(max_bytes) if file.size > max_bytes => too_large(file.path, max_bytes),
            _ => file,
        }
    }

    /// Returns the options as shell words, each after a space.
    pub(super) fn to_shell_args(&self) -> String {
        let include = self.include.iter().map(|pattern| ("--include", pattern));
        let options = include.chain(self.exclude.iter().map(|pattern| ("--exclude", pattern)));
        let words = options
            .map(|(option, pattern)| [" ", option, " ", shell_quote(pattern).as_deref().unwrap_or("PATTERN")].concat());
        words.collect()
    }
}

/// Returns the entry for a file that exceeds the size limit.
pub(super) fn too_large(path: PathBuf, max_bytes: u64) -> ListedFile {
    let reason = format!("it is larger than {}; raise --max-file-size", bytes(max_bytes));
    ListedFile::unavailable(path, Exception::TooLarge, reason)
}

/// Returns `path` relative to `dir`. `path` must start with `dir` and exactly one slash, as paths from the directory
/// walk do.
fn relative_key<'p>(dir: &Path, path: &'p Path) -> &'p [u8] {
    path.as_os_str().as_bytes().get(dir.as_os_str().len() + 1..).unwrap_or_default()
}
