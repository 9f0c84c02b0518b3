//! Formats a file's answer, for `file show` and `lookup`.

use client::answer::{AnswerFinding, AnswerHunt, FileAnswer};
use types::MEMBER_SEPARATOR;

use super::datasets;
use crate::render::{Styled, Tone, count, one_line, plural, utc};

/// Maximum number of lines for findings.
const MAX_FINDING_LINES: usize = 20;

/// The extent of a description.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::commands) enum Detail {
    Full,
    /// Leaves out the hunts whose outcomes need no explanation.
    Brief,
}

/// Formats a label and its value, aligned with the other lines about a file.
pub(super) fn labelled(label: &str, value: &str) -> String {
    line(label, one_line(value)).to_string()
}

fn line(label: &str, value: impl Into<Styled>) -> Styled {
    Styled::from(format!("{label:<12} ")).then(value)
}

/// Formats the result, the findings, the hunts and the dataset values, in that order.
pub(in crate::commands) fn describe(answer: &FileAnswer, detail: Detail) -> Vec<Styled> {
    let mut lines = vec![line("result", Styled::state(answer.result).then(": ").then(one_line(&answer.reason)))];
    if let Some(remedy) = &answer.remedy {
        lines.push(labelled("help", remedy).into());
    }
    if let Some(time) = answer.listed_at {
        lines.push(labelled("as of", &format!("the listing at {}", utc(time.0))).into());
    }
    if let Some(unexplained) = &answer.unexplained {
        lines.push(labelled("unexplained", unexplained).into());
    }
    lines.extend(describe_findings(answer));
    for hunt in &answer.hunts {
        if detail == Detail::Brief && hunt.reason.is_none() {
            continue;
        }
        lines.push(labelled("hunt", &describe_hunt(hunt, answer)).into());
        if let Some(remedy) = hunt.remedy.as_ref().filter(|remedy| Some(*remedy) != answer.remedy.as_ref()) {
            lines.push(labelled("help", remedy).into());
        }
    }
    lines.extend(datasets::describe_all(answer).iter().map(|value| line("dataset", one_line(value))));
    lines
}

/// Formats one line for each group of findings that differ only in their places.
fn describe_findings(answer: &FileAnswer) -> Vec<Styled> {
    let mut groups: Vec<(&AnswerFinding, u64)> = Vec::new();
    for finding in &answer.findings {
        match groups.iter_mut().find(|(first, _)| is_alike(first, finding)) {
            Some((_, size)) => *size += 1,
            None => groups.push((finding, 1)),
        }
    }
    groups.truncate(MAX_FINDING_LINES);
    let mut lines: Vec<_> =
        groups.iter().map(|(first, size)| line("finding", describe_group(first, *size, answer))).collect();
    let omitted = answer.total_findings.saturating_sub(groups.iter().map(|(_, size)| size).sum());
    if omitted > 0 {
        let text = format!("and {} more; `dragnet findings --gone --sha256 SHA256` lists all", count(omitted));
        lines.push(line("finding", text));
    }
    lines
}

fn is_alike(first: &AnswerFinding, second: &AnswerFinding) -> bool {
    first.ruleset == second.ruleset
        && first.rule == second.rule
        && first.severity_level == second.severity_level
        && first.state == second.state
        && first.kept == second.kept
        && first.note == second.note
        && first.suppression == second.suppression
}

fn describe_group(first: &AnswerFinding, size: u64, answer: &FileAnswer) -> Styled {
    let mut text = Styled::from(one_line(&format!("{} (ruleset {})  ", first.rule, first.ruleset)));
    if let Some(level) = first.severity_level {
        text.push(Styled::new(level.to_string(), Tone::of_level(level)).then("  "));
    }
    text.push(Styled::state(first.state));
    if !first.note.is_empty() {
        text.push(format!(" ({})", one_line(&first.note)));
    }
    let mut parts = Vec::new();
    if let Some(suppression) = &first.suppression {
        parts.push(match &suppression.id {
            Some(id) => format!("suppressed by {id} ({})", suppression.reason),
            None => format!("rule disabled ({})", suppression.reason),
        });
    }
    if first.kept {
        parts.push("no longer reported".to_owned());
    }
    parts.push(format!("id {}", first.id));
    // The place is obvious if the file has only one, and matched itself.
    if answer.explained_places > 1 || !first.member.is_empty() {
        let path = [std::slice::from_ref(&first.path), first.member.as_slice()].concat().join(MEMBER_SEPARATOR);
        parts.push(format!("in {path}"));
    }
    if size > 1 {
        parts.push(format!("and {} more", count(size - 1)));
    }
    text.then("  ").then(one_line(&parts.join("  ")))
}

fn describe_hunt(hunt: &AnswerHunt, answer: &FileAnswer) -> String {
    let mut text = format!("{} v{} in {}: {}", hunt.ruleset, hunt.version, hunt.corpus, hunt.outcome);
    if hunt.places < answer.explained_places {
        text += &format!(" in {}", plural(hunt.places, "place"));
    }
    if let Some(reason) = &hunt.reason {
        text += &format!("; {reason}");
    }
    text
}

#[cfg(test)]
mod tests {
    use client::triage::TriageState;

    use super::*;

    #[test]
    fn copies_share_a_line_and_untrusted_text_is_escaped() {
        let finding = |path: &str, note: &str| AnswerFinding {
            id: "ab".to_owned(),
            ruleset: "team".to_owned(),
            rule: "loader".to_owned(),
            severity_level: None,
            corpus: "www".to_owned(),
            path: path.to_owned(),
            member: Vec::new(),
            gone: false,
            kept: false,
            state: TriageState::New,
            note: note.to_owned(),
            suppression: None,
            dismissed: false,
        };
        let mut answer = FileAnswer::without_places("no worker is connected");
        answer.findings = vec![finding("/a", ""), finding("/b", "\x1b[2J\nresult"), finding("/c", "")];
        answer.total_findings = 5;
        answer.explained_places = 5;
        let expected = [
            "finding      loader (ruleset team)  new  id ab  in /a  and 1 more",
            r"finding      loader (ruleset team)  new (\x1b[2J\nresult)  id ab  in /b",
            "finding      and 2 more; `dragnet findings --gone --sha256 SHA256` lists all",
        ];
        assert_eq!(describe_findings(&answer), expected);
    }
}
