//! Chooses the name of a query, which is also the name of the ruleset that it can become.

use scheduling::{NewQuery, Rejection, State};
use types::{Name, RulesetArtifact, RulesetKey};

/// The name of a query whose first rule has no letter or digit in its name.
const FALLBACK: &str = "query";

/// Derives a name from the artifact's first rule that is not private.
pub(super) fn derive(artifact: &RulesetArtifact) -> Name {
    for source in &artifact.sources {
        if let Some(name) = rules::public_rule_names(&source.text).next() {
            return of_rule(&source.text[name]);
        }
    }
    of_rule("")
}

/// Converts a rule's identifier to a name, for example `SUSP_PHP_Eval` to `susp-php-eval`.
fn of_rule(rule: &str) -> Name {
    let words = rule.split(|letter: char| !letter.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let text = words.collect::<Vec<_>>().join("-").to_ascii_lowercase();
    with_suffix(&text, "").unwrap_or_else(|| Name::new(FALLBACK).expect("the fallback is a valid name"))
}

/// Appends `suffix` to as much of the ASCII text `stem` as fits in a name.
fn with_suffix(stem: &str, suffix: &str) -> Option<Name> {
    let stem = &stem[..stem.len().min(Name::MAX_LEN - suffix.len())];
    Name::new(format!("{}{suffix}", stem.trim_end_matches(['-', '.']))).ok()
}

/// Returns the key of the query that `query` repeats, or else the first free one of `NAME`, `NAME-2`, `NAME-3` and so on.
pub(super) fn first_free(state: &State, wanted: &RulesetKey, query: &NewQuery) -> RulesetKey {
    if let Some((_, ruleset, _)) = state.queries(&wanted.tenant).find(|(_, ruleset, _)| query.repeats(ruleset)) {
        return ruleset.key.clone();
    }
    let numbered = (2_u32..).filter_map(|number| with_suffix(wanted.name.as_str(), &format!("-{number}")));
    let names = [wanted.name.clone()].into_iter().chain(numbered);
    let mut keys = names.map(|name| RulesetKey { tenant: wanted.tenant.clone(), name });
    let is_taken = |key: &RulesetKey| {
        let rejection = state.check_new_query(key, query, false).err();
        matches!(rejection, Some(Rejection::QueryExists { .. } | Rejection::NameTaken { .. }))
    };
    keys.find(|key| !is_taken(key)).unwrap_or_else(|| wanted.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_rule_gives_a_valid_name_with_room_for_a_number() {
        let names = ["SUSP_PHP__Eval_", "___"].map(|rule| of_rule(rule).to_string());
        assert_eq!(names, ["susp-php-eval", "query"]);
        let long = of_rule(&format!("{}_tail", "a".repeat(60)));
        assert_eq!(with_suffix(long.as_str(), "-2").unwrap().to_string(), format!("{}-2", "a".repeat(60)));
    }
}
