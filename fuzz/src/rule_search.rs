//! Fuzzes the search index of the rule catalog. Neither indexing nor searching may panic, every rule is found by its
//! name, and every hit shows text that its rule has.

use rules::{SearchIndex, SearchQuery};
use types::RulesetSource;

/// The input is a query, a NUL byte and a source.
pub(crate) fn check(input: &str) {
    let (query, text) = input.split_once('\0').unwrap_or((input, input));
    // Random input rarely forms a rule, so also try it as a metadata value and as each kind of string.
    let in_rules = [
        format!("rule a : t {{ meta: m = \"{text}\" condition: true }}"),
        format!("rule a {{ strings: $a = {{ {text} }} condition: $a }}"),
        format!("rule a {{ strings: $a = /{text}/ condition: $a }}"),
    ];
    for text in in_rules.into_iter().chain([text.to_owned()]) {
        let index = SearchIndex::new(&rules::split(vec![RulesetSource { namespace: "n".to_owned(), text }]));
        check_names(&index);
        check_query(&index, query);
    }
}

fn check_names(index: &SearchIndex) {
    assert!(positions(index, &SearchQuery::default()).into_iter().eq(0..index.rules().len()));
    for position in 0..index.rules().len() {
        let name = index.name(position);
        assert!(index.named(name).contains(&position));
        if name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
            assert!(positions(index, &SearchQuery::for_names(name)).contains(&position), "{name} is not found");
        }
    }
}

fn check_query(index: &SearchIndex, text: &str) {
    let query = SearchQuery::new(text);
    let hits = positions(index, &query);
    assert!(positions(index, &SearchQuery::for_names(text)).iter().all(|position| hits.contains(position)));
    // The `x` of an escape must be in lower case.
    if !text.contains('\\') {
        assert_eq!(positions(index, &SearchQuery::new(&text.to_ascii_uppercase())), hits, "case matters");
    }
    for position in hits {
        let (excerpts, fields) = (index.excerpts(position, &query), index.fields(position));
        assert_eq!(excerpts.is_empty(), text.trim().is_empty());
        for excerpt in excerpts {
            let (before, after) = (excerpt.before.trim_start_matches('…'), excerpt.after.trim_end_matches('…'));
            let shown = format!("{before}{}{after}", excerpt.matched);
            assert!(fields.iter().any(|field| field.kind == excerpt.kind && field.value.contains(&shown)), "{shown}");
        }
    }
}

fn positions(index: &SearchIndex, query: &SearchQuery) -> Vec<usize> {
    index.search(query).iter().map(|hit| hit.position).collect()
}
