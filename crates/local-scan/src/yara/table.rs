//! Builds a table of all rules, ordered as in the output of `yara`. Also prepares the rule sources for the scanners.

use std::collections::{BTreeMap, HashMap};

use rules::{Analyzer, EncodedUnits, RuleOutline, Units, YaraCliSources, outline, public_rule_names, rename_patterns};
use types::{Engine, RulesetSource};

use super::variables::Variables;

/// All rules that can be reported.
#[derive(Debug, Default)]
pub struct RuleTable {
    /// Rules in file order, and in source order within a file.
    pub rules: Vec<RuleEntry>,
    /// Indexes into `rules`, by namespace and name.
    indexes: HashMap<String, HashMap<String, usize>>,
}

#[derive(Debug)]
pub struct RuleEntry {
    namespace: String,
    name: String,
    /// Patterns by the name that the scanners report.
    patterns: BTreeMap<String, PatternEntry>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PatternEntry {
    /// The name in the original source.
    pub name: String,
    pub is_hex: bool,
}

impl RuleTable {
    pub fn index_of(&self, namespace: &str, rule: &str) -> Option<usize> {
        self.indexes.get(namespace)?.get(rule).copied()
    }

    pub fn pattern(&self, rule: usize, name: &str) -> Option<&PatternEntry> {
        self.rules.get(rule)?.patterns.get(name)
    }
}

/// Returns the sources to send to the scanners, with variables replaced by their values, and the rule table.
///
/// Set `with_patterns` if matches will be printed. The table then lists each rule's patterns, and anonymous patterns
/// are renamed where their matches must be told apart.
pub fn prepare(
    gathered: &YaraCliSources,
    variables: &Variables,
    with_patterns: bool,
) -> (Vec<RulesetSource>, RuleTable) {
    let constants = variables.constants();
    let constants: Vec<_> = constants.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    let mut sources = Vec::new();
    let mut entries: Vec<(usize, RuleEntry)> = Vec::new();
    for namespace_source in &gathered.sources {
        let source = &namespace_source.source;
        let outlines = if with_patterns { outline(&source.text) } else { Vec::new() };
        let mut renamed = BTreeMap::new();
        let mut patterns_of: BTreeMap<_, _> =
            outlines.iter().map(|rule| (rule.name.as_str(), patterns(&source.text, rule, &mut renamed))).collect();
        for span in public_rule_names(&source.text) {
            let (file, name) = (namespace_source.file_at(span.start), &source.text[span]);
            let patterns = patterns_of.remove(name).unwrap_or_default();
            entries.push((file, RuleEntry { namespace: source.namespace.clone(), name: name.to_owned(), patterns }));
        }
        let text = rename_patterns(&source.text, &outlines, &renamed);
        let text = rules::replace_variables(&text, &constants).map_or(text, |replaced| replaced.text);
        sources.push(RulesetSource { namespace: source.namespace.clone(), text });
    }
    entries.sort_by_key(|(file, _)| *file);
    let mut table = RuleTable::default();
    for (index, (_, rule)) in entries.into_iter().enumerate() {
        table.indexes.entry(rule.namespace.clone()).or_default().insert(rule.name.clone(), index);
        table.rules.push(rule);
    }
    (sources, table)
}

/// Converts `sources` into units for scanning. If `prefilter` is set, the sources are split by rule. Otherwise each
/// source becomes one unit.
pub fn program(analyzer: &Analyzer<'_>, sources: Vec<RulesetSource>, prefilter: bool) -> EncodedUnits {
    if prefilter {
        EncodedUnits::from_sources(analyzer, sources)
    } else {
        Units::from_whole_sources(Engine::Libyara, sources).encode()
    }
}

/// Returns a rule's patterns by name.
///
/// Printing a match requires knowing whether its pattern is hex, but all anonymous patterns are named `$`. If a rule
/// mixes hex and other anonymous patterns, they get unique names, which are added to `renamed` by source offset.
fn patterns(text: &str, rule: &RuleOutline, renamed: &mut BTreeMap<usize, String>) -> BTreeMap<String, PatternEntry> {
    let anonymous = || rule.patterns.iter().filter(|pattern| &text[pattern.name.clone()] == "$");
    let is_mixed = anonymous().any(|pattern| pattern.is_hex) && anonymous().any(|pattern| !pattern.is_hex);
    let mut patterns = BTreeMap::new();
    for pattern in &rule.patterns {
        let name = text[pattern.name.clone()].to_owned();
        let entries = if is_mixed && name == "$" {
            let entries = format!("$0anonymous{}", patterns.len());
            renamed.insert(pattern.name.start, entries.clone());
            entries
        } else {
            name.clone()
        };
        patterns.insert(entries, PatternEntry { name, is_hex: pattern.is_hex });
    }
    patterns
}

#[cfg(test)]
mod tests {
    use rules::{RuleFile, load_yara_cli};

    use super::*;

    #[test]
    fn rules_keep_the_order_of_their_files_across_namespaces() {
        let file = |namespace: &str, text: &str| RuleFile {
            namespace: namespace.to_owned(),
            path: String::new(),
            bytes: text.as_bytes().to_vec(),
        };
        let gathered = load_yara_cli(vec![
            file("b", "rule z { condition: true } private rule p { condition: true }"),
            file("a", "rule y { strings: $ = \"a\" $ = { 61 } condition: any of them }"),
            file("b", "rule x { condition: z }"),
        ]);
        let (_, table) = prepare(&gathered, &Variables::default(), true);
        let names: Vec<_> = table.rules.iter().map(|rule| rule.name.as_str()).collect();
        assert_eq!(names, ["z", "y", "x"]);
        assert_eq!((table.index_of("b", "x"), table.index_of("a", "x")), (Some(2), None));
        let anonymous = |name: &str| table.pattern(1, name).map(|pattern| (pattern.name.as_str(), pattern.is_hex));
        assert_eq!([anonymous("$0anonymous0"), anonymous("$0anonymous1")], [Some(("$", false)), Some(("$", true))]);
    }
}
