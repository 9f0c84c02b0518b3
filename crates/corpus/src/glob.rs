//! Include and exclude glob patterns for a corpus's files.

/// A filter that accepts a file if it matches an include pattern and no exclude pattern. With no include patterns,
/// every file is included.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GlobFilter {
    include: Vec<Pattern>,
    exclude: Vec<Pattern>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Pattern(Vec<Token>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Token {
    Byte(u8),
    /// `?`: one byte, not `/`.
    AnyByte,
    /// `*`: any bytes without `/`.
    Star,
    /// `**`: any bytes.
    DoubleStar,
    /// `**/`: zero or more directories.
    Directories,
}

impl GlobFilter {
    /// Compiles the patterns. A pattern must match the whole key.
    ///
    /// `?` matches one byte and `*` matches any number of bytes, but neither matches `/`. The wildcard `**` matches any
    /// bytes, including `/`. The form `**/` matches zero or more directories.
    pub fn new(include: &[String], exclude: &[String]) -> Self {
        let all = |patterns: &[String]| patterns.iter().map(|pattern| Pattern::new(pattern)).collect();
        Self { include: all(include), exclude: all(exclude) }
    }

    /// Returns whether the filter accepts `key`, a path relative to the corpus root.
    ///
    /// Runs in O(pattern bytes × key bytes), without backtracking.
    pub fn matches(&self, key: &[u8]) -> bool {
        let any = |patterns: &[Pattern]| patterns.iter().any(|pattern| pattern.matches(key));
        (self.include.is_empty() || any(&self.include)) && !any(&self.exclude)
    }

    /// Returns whether the filter is known to reject every key below the directory `dir`. The empty key is the root.
    pub fn rejects_all_below(&self, dir: &[u8]) -> bool {
        let prefix = if dir.is_empty() { Vec::new() } else { [dir, b"/"].concat() };
        let may_match = |pattern: &Pattern| pattern.states_after(&prefix).contains(&true);
        let matches_all = |pattern: &Pattern| pattern.0.last() == Some(&Token::DoubleStar) && pattern.matches(&prefix);
        let may_be_included = self.include.is_empty() || self.include.iter().any(may_match);
        !may_be_included || self.exclude.iter().any(matches_all)
    }
}

impl Pattern {
    fn new(text: &str) -> Self {
        let mut tokens = Vec::new();
        let mut rest = text.as_bytes();
        loop {
            let at_start = matches!(tokens.last(), None | Some(Token::Byte(b'/') | Token::Directories));
            rest = match rest {
                [] => return Self(tokens),
                [b'*', b'*', b'/', after @ ..] if at_start => {
                    tokens.push(Token::Directories);
                    after
                }
                [b'*', b'*', after @ ..] => {
                    tokens.push(Token::DoubleStar);
                    after
                }
                [b'*', after @ ..] => {
                    tokens.push(Token::Star);
                    after
                }
                [b'?', after @ ..] => {
                    tokens.push(Token::AnyByte);
                    after
                }
                [byte, after @ ..] => {
                    tokens.push(Token::Byte(*byte));
                    after
                }
            };
        }
    }

    fn matches(&self, key: &[u8]) -> bool {
        self.states_after(key)[self.0.len()]
    }

    /// Matches by NFA simulation: `states[i]` is true if the key so far matches the first `i` tokens.
    fn states_after(&self, key: &[u8]) -> Vec<bool> {
        let Self(tokens) = self;
        let mut states = vec![false; tokens.len() + 1];
        states[0] = true;
        self.skip_empty_matches(&mut states, true);
        for &byte in key {
            let mut next = vec![false; tokens.len() + 1];
            for (position, token) in tokens.iter().enumerate().filter(|(position, _)| states[*position]) {
                match token {
                    Token::Byte(expected) => next[position + 1] |= *expected == byte,
                    Token::AnyByte => next[position + 1] |= byte != b'/',
                    Token::Star => next[position] |= byte != b'/',
                    Token::DoubleStar => next[position] = true,
                    // Stay on this token. `skip_empty_matches` leaves it only after a `/`.
                    Token::Directories => next[position] = true,
                }
            }
            self.skip_empty_matches(&mut next, byte == b'/');
            states = next;
        }
        states
    }

    /// Adds to `states` the pattern positions that are reachable by letting wildcards match nothing. `**/` matches only
    /// whole directories, so it can be passed only at the start of a path component.
    fn skip_empty_matches(&self, states: &mut [bool], at_name_start: bool) {
        for (position, token) in self.0.iter().enumerate() {
            let may_be_empty = match token {
                Token::Star | Token::DoubleStar => true,
                Token::Directories => at_name_start,
                Token::Byte(_) | Token::AnyByte => false,
            };
            states[position + 1] |= states[position] && may_be_empty;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn patterns(texts: &[&str]) -> Vec<String> {
        texts.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn pattern_matches_the_whole_path() {
        for (pattern, key, expected) in [
            ("**/*.exe", "a.exe", true),
            ("**/*.exe", "dir/sub/a.exe", true),
            ("**/*.exe", "dir/a.exe.txt", false),
            ("*.exe", "a.exe", true),
            ("*.exe", "dir/a.exe", false),
            ("dir/**", "dir/sub/a", true),
            ("dir/**", "dirt/a", false),
            ("dir/**/a", "dir/a", true),
            ("dir/**/a", "dir/x/y/a", true),
            ("dir/**/a", "dir/xa", false),
            ("**/a", "ba", false),
            ("**/**/a", "a", true),
            ("**/**/a", "x/ba", false),
            ("**/a/**", "x/a/y", true),
            ("a?c", "abc", true),
            ("a?c", "a/c", false),
            ("**", "any/thing", true),
            ("a**z", "a/b/z", true),
            ("", "a", false),
            ("*", "", true),
            ("*a*b*c", "xxaxxbxxbc", true),
            ("*a*b*c", "xxaxxbxxbcd", false),
        ] {
            assert_eq!(Pattern::new(pattern).matches(key.as_bytes()), expected, "{pattern} {key}");
        }
    }

    #[test]
    fn exclude_overrides_include() {
        let both = GlobFilter::new(&patterns(&["**/*.exe", "**/*.dll"]), &patterns(&["tmp/**"]));
        assert!(both.matches(b"bin/a.exe") && both.matches(b"b.dll"));
        assert!(!both.matches(b"tmp/a.exe") && !both.matches(b"a.txt"));
        assert!(GlobFilter::default().matches(b"\xff any key"));
        assert!(!GlobFilter::new(&[], &patterns(&["**/.git/**"])).matches(b"x/.git/config"));
    }

    #[test]
    fn directory_is_rejected_only_if_no_key_below_it_can_match() {
        for (pattern, dir, if_included, if_excluded) in [
            ("a/**", "a", false, true),
            ("a/**", "a/b", false, true),
            ("a/**", "ab", true, false),
            ("a/**", "", false, false),
            ("a/*", "a", false, false),
            ("**/a/**", "x/a", false, true),
            ("**/*.exe", "a", false, false),
            ("*.exe", "a", true, false),
        ] {
            let pattern = patterns(&[pattern]);
            let filters = [GlobFilter::new(&pattern, &[]), GlobFilter::new(&[], &pattern)];
            let rejected = filters.map(|filter| filter.rejects_all_below(dir.as_bytes()));
            assert_eq!(rejected, [if_included, if_excluded], "{pattern:?} {dir}");
        }
    }

    #[test]
    fn matching_does_not_backtrack() {
        // Exponential for a backtracking matcher.
        let pattern = Pattern::new(&format!("{}b", "*a".repeat(120)));
        assert!(!pattern.matches("a".repeat(4_000).as_bytes()));
    }
}
