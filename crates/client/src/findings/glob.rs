//! Wildcard matching for rule names.

use std::str::FromStr;

/// A pattern in which `*` matches any sequence of bytes and `?` matches one byte.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Glob(String);

impl FromStr for Glob {
    type Err = std::convert::Infallible;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Ok(Self(text.to_owned()))
    }
}

impl Glob {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns whether `name` matches. Runs in O(pattern × name) without recursion, so no pattern takes exponential
    /// time.
    pub fn matches(&self, name: &str) -> bool {
        let (pattern, name) = (self.0.as_bytes(), name.as_bytes());
        let (mut pattern_pos, mut name_pos) = (0, 0);
        let mut star: Option<(usize, usize)> = None;
        while name_pos < name.len() {
            match pattern.get(pattern_pos) {
                Some(b'*') => {
                    star = Some((pattern_pos, name_pos));
                    pattern_pos += 1;
                }
                Some(&byte) if byte == b'?' || byte == name[name_pos] => {
                    pattern_pos += 1;
                    name_pos += 1;
                }
                _ => match star {
                    // Backtrack: let the last `*` match one more byte.
                    Some((star_pos, taken)) => {
                        star = Some((star_pos, taken + 1));
                        (pattern_pos, name_pos) = (star_pos + 1, taken + 1);
                    }
                    None => return false,
                },
            }
        }
        pattern[pattern_pos..].iter().all(|&byte| byte == b'*')
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_stars_and_question_marks() {
        for (pattern, name, matches) in [
            ("php_*", "php_eval", true),
            ("php_*", "asp_eval", false),
            ("*eval*", "php_eval_x", true),
            ("*a*b*c", "xxaxxbxxbc", true),
            ("*a*b*c", "xxaxxbxxbcd", false),
            ("e?car", "eicar", true),
            ("eicar", "eicar_file", false),
            ("*", "", true),
            ("", "", true),
            ("", "x", false),
        ] {
            assert_eq!(Glob(pattern.to_owned()).matches(name), matches, "{pattern} {name}");
        }
    }
}
