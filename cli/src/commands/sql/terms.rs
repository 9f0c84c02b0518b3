//! Finds the conditions of a query that compare a well-known column with a string, to explain an empty result.

use client::hints::Term;

/// Returns a term for each condition of the form `COLUMN = 'TEXT'`.
pub(super) fn of(query: &str) -> Vec<Term> {
    let mut terms = Vec::new();
    let mut parts = query.split('\'');
    while let Some(before) = parts.next()
        && let Some(value) = parts.next()
    {
        let Some(left) = before.trim_end().strip_suffix('=') else { continue };
        let left = left.trim_end_matches('=').trim_end();
        // The column is empty for other operators, such as `!=`, and for the result of a function.
        let column = left.rsplit(|character: char| !character.is_ascii_alphanumeric() && character != '_').next();
        terms.extend(column.and_then(|column| term(column, value)));
    }
    terms
}

fn term(column: &str, value: &str) -> Option<Term> {
    let text = value.to_owned();
    Some(match column.to_ascii_lowercase().as_str() {
        "sha256" | "member_sha256" => Term::Sha256(text),
        "finding_id" => Term::FindingId(text),
        "rule" => Term::Rule(value.parse().ok()?),
        "ruleset" => Term::Ruleset(text),
        "corpus" => Term::Corpus(text),
        "host" => Term::Host(text),
        "triage_assignee" => Term::Assignee(text),
        "path" | "full_path" | "member_path" => Term::Path(text),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_comparisons_for_equality_count() {
        let query = "select * from findings f where f.SHA256='ab' and corpus != 'a' and lower(rule) = 'b' \
            and path like '%c' and ruleset == 'd'";
        assert_eq!(of(query), [Term::Sha256("ab".into()), Term::Ruleset("d".into())]);
    }
}
