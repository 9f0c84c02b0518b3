//! Fuzzes the YARA statement splitter. The splitter must not panic or return overlapping statements. After all
//! statements are removed from a source, no rule may remain.

use rules::{Dropped, LoadedSource, oversized_sets, statements, yara_x_feature};
use types::RulesetSource;

pub(crate) fn check(text: &str) {
    let source = LoadedSource::from_source(&RulesetSource { namespace: "n".to_owned(), text: text.to_owned() });
    let found = statements(text);
    assert!(found.windows(2).all(|pair| pair[0].range.end <= pair[1].range.start), "statements overlap");
    for statement in &found {
        statement.names();
        statement.wildcards();
        yara_x_feature(statement.text, "syntax error");
    }
    oversized_sets(text);
    rules::headers(text).for_each(drop);
    let dropped: Vec<_> = found.iter().map(|statement| Dropped::with_reason(&source, statement, "dropped")).collect();
    assert_eq!(source.without(&dropped, str::to_owned).rules().count(), 0, "a rule is outside every statement");
}
