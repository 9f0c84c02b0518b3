//! Extracts shell commands from the documentation, so that tests can check that the programs accept them.
//!
//! The commands are not run, because some of them install, delete or edit things.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// User-facing files and directories, relative to the repository root.
const PAGES: [&str; 4] = ["README.md", "docs", "charts", "examples"];

/// A command and the page that contains it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DocumentedCommand {
    pub page: PathBuf,
    /// The program and its arguments. A command substitution, `$(…)`, appears as the placeholder `X`. The command
    /// inside it is reported separately.
    pub argv: Vec<String>,
}

/// Returns every invocation of `program` in code blocks and inline code. Skips inline commands with fewer than
/// `min_inline_words` words.
///
/// # Errors
/// Fails if a page cannot be read.
pub fn documented_commands(
    repository: &Path,
    program: &str,
    min_inline_words: usize,
) -> Result<Vec<DocumentedCommand>> {
    let mut pages = Vec::new();
    for start in PAGES {
        collect(&repository.join(start), &mut pages)?;
    }
    let mut found = Vec::new();
    for page in pages {
        let text = fs::read_to_string(&page).with_context(|| format!("failed to read {}", page.display()))?;
        let commands = blocks(&text).iter().flat_map(|line| commands(line)).collect::<Vec<_>>();
        let quoted = spans(&text).into_iter().flat_map(inline_commands).filter(|words| words.len() >= min_inline_words);
        let matching = commands.into_iter().chain(quoted).filter(|words| words[0] == program);
        found.extend(matching.map(|argv| DocumentedCommand { page: page.clone(), argv }));
    }
    Ok(found)
}

fn inline_commands(span: &str) -> Vec<Vec<String>> {
    // A command with an ellipsis is incomplete and cannot be checked.
    if span.contains('…') { Vec::new() } else { commands(span) }
}

/// Splits a shell line into commands and their words, including pipeline stages and command substitutions.
#[must_use]
pub fn commands(line: &str) -> Vec<Vec<String>> {
    let mut found = vec![Vec::new()];
    let mut inner = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut rest = line.chars().peekable();
    while let Some(next) = rest.next() {
        match (quote, next) {
            (Some('\''), '\'') | (Some('"'), '"') => quote = None,
            (None | Some('"'), '$') if rest.peek() == Some(&'(') => {
                inner.extend(commands(&until_closed(&mut rest)));
                word.get_or_insert_default().push('X');
            }
            (None, '\'' | '"') => {
                quote = Some(next);
                word.get_or_insert_default();
            }
            (None, '#') if word.is_none() => break,
            (None, '|' | ';' | '&' | '>') => {
                found.last_mut().expect("there is always a current command").extend(word.take());
                found.push(Vec::new());
            }
            (None, space) if space.is_whitespace() => {
                found.last_mut().expect("there is always a current command").extend(word.take())
            }
            (_, other) => word.get_or_insert_default().push(other),
        }
    }
    found.last_mut().expect("there is always a current command").extend(word);
    found.append(&mut inner);
    found.retain(|words| !words.is_empty());
    found
}

/// Consumes a parenthesized group and returns its contents.
fn until_closed(rest: &mut impl Iterator<Item = char>) -> String {
    let mut text = String::new();
    let mut depth = 0;
    for next in rest {
        match next {
            '(' => depth += 1,
            ')' => depth -= 1,
            _other => {}
        }
        if depth == 0 {
            break;
        }
        if !(depth == 1 && next == '(') {
            text.push(next);
        }
    }
    text
}

/// Returns the commands of `sh` and `console` code blocks, with backslash continuations joined.
fn blocks(text: &str) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    let mut language = "";
    let mut continues = false;
    for line in text.lines().map(str::trim) {
        if let Some(name) = line.strip_prefix("```") {
            language = name;
            continue;
        }
        let command = match (language, line.strip_prefix("$ ")) {
            ("sh", _) => line,
            ("console", _) if continues => line,
            ("console", Some(command)) => command,
            _ => continue,
        };
        let part = command.strip_suffix('\\').unwrap_or(command);
        match lines.last_mut() {
            Some(last) if continues => last.push_str(part),
            _ => lines.push(part.to_owned()),
        }
        continues = line.ends_with('\\');
    }
    lines
}

/// Returns the inline code spans outside code blocks.
fn spans(text: &str) -> Vec<&str> {
    text.split("```").step_by(2).flat_map(|prose| prose.split('`').skip(1).step_by(2)).collect()
}

fn collect(path: &Path, pages: &mut Vec<PathBuf>) -> Result<()> {
    if path.is_dir() {
        let entries = fs::read_dir(path).with_context(|| format!("failed to list {}", path.display()))?;
        for entry in entries {
            collect(&entry.with_context(|| format!("failed to list {}", path.display()))?.path(), pages)?;
        }
    } else if path.extension().is_some_and(|extension| extension == "md") {
        pages.push(path.to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn splits_lines_like_a_shell() {
        let line = r#"kubectl exec a -- /dragnet backup --to "$(kubectl get o -o jsonpath='{.a[?(@.b=="c d")]}')" | jq .x  # why"#;
        let expected = [
            words("kubectl exec a -- /dragnet backup --to X"),
            words("jq .x"),
            ["kubectl", "get", "o", "-o", r#"jsonpath={.a[?(@.b=="c d")]}"#].map(str::to_owned).to_vec(),
        ];
        assert_eq!(commands(line), expected);
        assert_eq!(
            commands("helm x --set 'a={b,c}' --set y=#1; # nothing"),
            [words("helm x --set a={b,c} --set y=#1")]
        );
        assert_eq!(commands("printf '' > file"), [vec!["printf".to_owned(), String::new()], words("file")]);
    }

    #[test]
    fn console_blocks_have_commands_only_after_a_prompt() {
        let page = "```console\n$ dragnet scan \\\n    dir\ndragnet 1.0\n$ dragnet status\n```\n$ dragnet no\n";
        assert_eq!(blocks(page), ["dragnet scan dir", "dragnet status"]);
    }

    #[test]
    fn distinguishes_code_blocks_from_inline_code() {
        let page = "Say `kubectl apply` or `kubectl get x -A`.\n\n   ```sh\n   kubectl get y \\\n     --watch   # z\n   ```\n\n```text\nkubectl no\n```\n";
        assert_eq!(blocks(page), ["kubectl get y --watch   # z"]);
        assert_eq!(spans(page), ["kubectl apply", "kubectl get x -A"]);
    }
}
