//! The path patterns of suppressions.
//!
//! In a pattern, `*` matches any characters, including `/`, and `?` matches one character. These rules also apply:
//!
//! - A pattern must match the whole path, either in full (`s3://bucket/vendor/a.js`) or from the corpus root
//!   (`vendor/a.js`).
//! - A pattern that matches a stored archive also matches all of its members.
//! - A pattern without `*`, or with a trailing `/`, also matches everything below that directory.
//! - A `file:///` URL, which is how a corpus's directory is displayed, stands for its path.
//! - ASCII case is ignored. `\` in a pattern equals `/`, unless it is escaped.
//!
//! The author of a file chooses its name and those of its members, but not its directory. A [`Glob`] is therefore
//! compared twice: leniently with the whole path, and strictly with the stored file's own path.

use std::ops::Range;

use types::MEMBER_SEPARATOR;

/// Replaces a byte that must not have its usual meaning. Users cannot type it in a pattern.
const INERT: u8 = 1;

/// One reading of a path pattern.
#[derive(Debug)]
pub(super) struct Glob {
    /// The glob in the form of [`fold`].
    pub(super) folded: Vec<u8>,
    /// The glob that the stored file's path must match, in lower case. It lacks the part that the file's author could
    /// choose anyway: archive members, and the rest of the file's name after a `*`.
    place: Vec<u8>,
    /// Whether the glob may match from the start of the full path, and whether it may from the corpus root.
    starts: [bool; 2],
    /// Whether the pattern separates directories with `\`, as keys in a bucket may.
    has_backslashes: bool,
    /// Whether the pattern is a name in any directory, such as `*/a.js`, which includes the directories of archives.
    is_anywhere: bool,
}

/// Returns a path or pattern in the form of the lenient comparison, which ignores ASCII case and takes `\` for `/`. The
/// names of archive members start at `stored_len`.
pub(super) fn fold(path: &[u8], stored_len: usize) -> Vec<u8> {
    let mut folded: Vec<_> =
        path.iter().map(|&byte| if byte == b'\\' { b'/' } else { byte.to_ascii_lowercase() }).collect();
    let (stored, members) = folded.split_at_mut(stored_len.min(path.len()));
    // A directory whose name ends with `!` is not an archive.
    for at in 1..stored.len() {
        if stored[at - 1..=at] == *MEMBER_SEPARATOR.as_bytes() {
            stored[at - 1] = INERT;
        }
    }
    // A member that leaves its directories with `..` is in none of them.
    if members.split(|&byte| byte == b'/').any(|name| name == b"..") {
        for at in 1..members.len() {
            if members[at] == b'/' && members[at - 1] != b'!' {
                members[at] = INERT;
            }
        }
    }
    folded
}

/// Returns the path that a `file:///` URL stands for, or `None` for any other text.
pub(super) fn local_path(url: &str) -> Option<Vec<u8>> {
    let path = url.strip_prefix("file://").filter(|path| path.starts_with('/'))?;
    Some(percent_encoding::percent_decode_str(path).collect())
}

/// Returns the scheme of a path or pattern that is a URL.
pub(super) fn scheme(path: &[u8]) -> Option<&[u8]> {
    let (start, rest) = path.split_at(path.iter().position(|&byte| byte == b'/')?);
    start.strip_suffix(b":").filter(|_| rest.starts_with(b"//"))
}

/// Expands a user's path pattern into up to 4 globs. The pattern matches if any of them does.
pub(super) fn expand(pattern: &str) -> Vec<Glob> {
    let plain = local_path(pattern).unwrap_or_else(|| pattern.as_bytes().to_vec());
    let mut readings = vec![(with_slashes(&plain), plain.contains(&b'\\'))];
    // Users paste paths in the escaped form that Dragnet displays. Other backslashes, as in `bin\x64\*`, are
    // separators, so the pattern is unescaped only if Dragnet would display the result exactly like this.
    let unescaped = corpus::parse_key(pattern);
    if unescaped != pattern.as_bytes() && corpus::display_key(&unescaped) == pattern {
        readings.push((unescaped, false));
    }
    let mut globs = Vec::new();
    for (mut reading, has_backslashes) in readings {
        if matches!(reading.last(), Some(b'/' | b'\\')) {
            reading.push(b'*');
        }
        let glob = reading.strip_prefix(b"./").unwrap_or(&reading);
        if !glob.is_empty() && !glob.contains(&b'*') {
            globs.push(Glob::new(&[glob, b"/*".as_slice()].concat(), has_backslashes));
        }
        globs.push(Glob::new(glob, has_backslashes));
    }
    globs
}

impl Glob {
    fn new(glob: &[u8], has_backslashes: bool) -> Self {
        let stored_len = glob.windows(2).position(|it| it == MEMBER_SEPARATOR.as_bytes()).unwrap_or(glob.len());
        let name_start = glob[..stored_len].iter().rposition(|&byte| byte == b'/').map_or(0, |at| at + 1);
        let star = glob[name_start..stored_len].iter().position(|&byte| byte == b'*');
        let is_absolute = glob.starts_with(b"/") || scheme(glob).is_some();
        Self {
            folded: fold(glob, stored_len),
            place: glob[..star.map_or(stored_len, |at| name_start + at + 1)].to_ascii_lowercase(),
            starts: [is_absolute || matches!(glob.first(), Some(b'*' | b'?')), !is_absolute],
            has_backslashes,
            is_anywhere: stored_len == glob.len() && matches!(&glob[..name_start], b"*/" | b"**/"),
        }
    }

    /// Returns whether the glob matches a full path. `folded` is the result of [`fold`] for that path, and `key` is the
    /// position of the stored file's key in both.
    pub(super) fn matches(&self, path: &[u8], folded: &[u8], key: &Range<usize>) -> bool {
        let matches_from = |start: usize| {
            let matches_until = |end: usize| folded.get(start..end).is_some_and(|it| matches(&self.folded, it));
            let is_member = key.end < path.len();
            (matches_until(path.len()) || (is_member && matches_until(key.end)))
                && (self.matches_place(path, start..key.end)
                    || (is_member && self.is_anywhere && matches(&self.folded, &folded[key.end..])))
        };
        (self.starts[0] && matches_from(0)) || (self.starts[1] && matches_from(key.start))
    }

    fn matches_place(&self, path: &[u8], range: Range<usize>) -> bool {
        let Some(stored) = path.get(range) else { return false };
        if self.place == b"*" {
            return true;
        }
        let is_converted = self.has_backslashes && scheme(path).is_some();
        let mut stored = if is_converted { with_slashes(stored) } else { stored.to_vec() };
        stored.make_ascii_lowercase();
        matches(&self.place, &stored)
    }
}

fn with_slashes(path: &[u8]) -> Vec<u8> {
    path.iter().map(|&byte| if byte == b'\\' { b'/' } else { byte }).collect()
}

fn matches(glob: &[u8], path: &[u8]) -> bool {
    // Most globs are `*` or a directory followed by `*`. A match then needs only one comparison.
    glob.strip_suffix(b"*").is_some_and(|prefix| path.starts_with(prefix)) || types::matches_pattern(glob, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_url_stands_for_its_path() {
        let folded = |pattern| expand(pattern).into_iter().map(|glob| glob.folded).collect::<Vec<_>>();
        assert_eq!(folded("file:///srv/a%20b/"), [b"/srv/a b/*".to_vec()]);
        assert_eq!(folded("s3://bucket/a%20b/"), [b"s3://bucket/a%20b/*".to_vec()]);
    }
}
