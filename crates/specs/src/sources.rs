//! Collects the rule files of a YaraRuleset from its inline sources and ConfigMaps, and converts hash lists to rules.

use std::collections::{BTreeMap, BTreeSet};

use crd::{ConfigMap, ConfigMapKey, RuleSource, reason};
use rules::{HashList, MAX_LIST_HASHES};
use types::{MAX_RULESET_BYTES, RulesetSource};

use crate::ignored::{self, Warning};

/// Rule files with a description of where each came from: `spec.sources[0]`, or a ConfigMap and key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gathered {
    pub sources: Vec<RulesetSource>,
    /// The location that each rule file came from, keyed by the file's YARA namespace.
    pub locations: BTreeMap<String, String>,
    /// A warning for each hash list that is partly or wholly skipped.
    pub warnings: Vec<String>,
    /// Warnings about the keys of ConfigMaps that are not read.
    pub ignored: Vec<Warning>,
    /// Number of hashes in all lists.
    hashes: usize,
    /// Whether an unusable hash list is passed on as invalid rules, which the compiler skips.
    skip_invalid: bool,
}

/// The reason why the rules cannot be used. The message names the field and the remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    pub reason: &'static str,
    pub message: String,
}

/// Returns the names of the ConfigMaps to fetch.
pub fn config_maps(sources: &[RuleSource]) -> BTreeSet<&str> {
    sources.iter().filter_map(|source| source.config_map.as_ref()).map(|map| map.name.as_str()).collect()
}

/// Collects the rule files of all sources. `maps` holds the ConfigMaps named by [`config_maps`], except those that do
/// not exist.
pub fn gather(
    sources: &[RuleSource],
    maps: &BTreeMap<String, ConfigMap>,
    skip_invalid: bool,
) -> Result<Gathered, Rejection> {
    gather_some(sources, |_| true, maps, skip_invalid)
}

/// Like [`gather`], but leaves out the sources whose ConfigMap is not in `maps`.
pub fn gather_available(
    sources: &[RuleSource],
    maps: &BTreeMap<String, ConfigMap>,
    skip_invalid: bool,
) -> Result<Gathered, Rejection> {
    let is_available = |source: &RuleSource| source.config_map.as_ref().is_none_or(|map| maps.contains_key(&map.name));
    gather_some(sources, is_available, maps, skip_invalid)
}

/// Collects only the inline sources. They can be compiled without the ConfigMap sources, because sources cannot refer
/// to each other's rules.
pub fn gather_inline(sources: &[RuleSource], skip_invalid: bool) -> Result<Gathered, Rejection> {
    gather_available(sources, &BTreeMap::new(), skip_invalid)
}

fn gather_some(
    sources: &[RuleSource],
    is_selected: impl Fn(&RuleSource) -> bool,
    maps: &BTreeMap<String, ConfigMap>,
    skip_invalid: bool,
) -> Result<Gathered, Rejection> {
    let mut gathered = Gathered { skip_invalid, ..Gathered::default() };
    for (index, source) in sources.iter().enumerate().filter(|(_, source)| is_selected(source)) {
        let field = format!("spec.sources[{index}]");
        match (&source.inline, &source.config_map) {
            (Some(text), None) => {
                gathered.add(
                    strip_extension(&source.name).to_owned(),
                    text.as_bytes(),
                    format!("{field} ({})", source.name),
                    &field,
                )?;
            }
            (None, Some(wanted)) => gathered.add_map(&source.name, wanted, maps, &field, sources)?,
            (Some(_), Some(_)) | (None, None) => {
                let message = format!("{field} must set exactly one of inline and configMap");
                return Err(Rejection { reason: reason::INVALID_SPEC, message });
            }
        }
    }
    let bytes: usize = gathered.sources.iter().map(|source| source.text.len()).sum();
    if bytes > MAX_RULESET_BYTES {
        let message = format!(
            "spec.sources contains {bytes} bytes of rules, but the limit is {} MiB; divide them among several \
             YaraRulesets",
            MAX_RULESET_BYTES >> 20
        );
        return Err(Rejection { reason: reason::RULES_TOO_LARGE, message });
    }
    Ok(gathered)
}

impl Gathered {
    fn add_map(
        &mut self,
        name: &str,
        wanted: &ConfigMapKey,
        maps: &BTreeMap<String, ConfigMap>,
        field: &str,
        all_sources: &[RuleSource],
    ) -> Result<(), Rejection> {
        let not_found = |message| Rejection { reason: reason::REFERENCE_NOT_FOUND, message };
        let ConfigMapKey { name: map_name, key } = wanted;
        let Some(map) = maps.get(map_name) else {
            return Err(not_found(format!(
                "{field}.configMap.name: there is no ConfigMap {map_name:?} in this namespace; create it, or correct the name"
            )));
        };
        // `kubectl create configmap` stores a list in UTF-16 or a legacy encoding as binary data.
        let binary = map.binary_data.iter().flatten().map(|(key, bytes)| (key.as_str(), bytes.0.as_slice()));
        let text = map.data.iter().flatten().map(|(key, text)| (key.as_str(), text.as_bytes()));
        let values: BTreeMap<_, _> = text.chain(binary).collect();
        match key {
            Some(key) => {
                let bytes = values.get(key.as_str()).copied().ok_or_else(|| {
                    let keys: Vec<_> = values.keys().copied().collect();
                    let available = if keys.is_empty() { "no keys at all".to_owned() } else { keys.join(", ") };
                    not_found(format!(
                        "{field}.configMap.key: ConfigMap {map_name:?} has no key {key:?}; it has {available}"
                    ))
                })?;
                self.add(strip_extension(name).to_owned(), bytes, format!("ConfigMap {map_name}, key {key}"), field)
            }
            None => {
                let (files, others): (Vec<_>, Vec<_>) =
                    values.into_iter().partition(|(key, _)| strip_extension(key) != *key);
                let references = all_sources.iter().filter_map(|source| source.config_map.as_ref());
                let named: BTreeSet<&str> = references
                    .filter(|other| other.name == *map_name)
                    .filter_map(|other| other.key.as_deref())
                    .collect();
                let unread = others.into_iter().map(|(key, _)| key).filter(|key| !named.contains(key));
                self.ignored.extend(ignored::unread_keys(field, map_name, unread));
                let mut found = false;
                for (key, bytes) in files {
                    let location = format!("ConfigMap {map_name}, key {key}");
                    let is_binary = map.binary_data.as_ref().is_some_and(|data| data.contains_key(key));
                    if is_binary && !matches!(HashList::parse(bytes), Ok(Some(_))) {
                        let message = format!("{location} is skipped because it is binary; save it as UTF-8");
                        self.ignored.push(Warning::mistake(message));
                        continue;
                    }
                    found = true;
                    let namespace = format!("{}/{}", strip_extension(name), strip_extension(key));
                    self.add(namespace, bytes, location, field)?;
                }
                match found {
                    true => Ok(()),
                    false => Err(not_found(format!(
                        "{field}.configMap: ConfigMap {map_name:?} has no key that ends in .yar or .yara; name the key with configMap.key"
                    ))),
                }
            }
        }
    }

    fn add(&mut self, namespace: String, bytes: &[u8], location: String, field: &str) -> Result<(), Rejection> {
        if let Some(other) = self.locations.get(&namespace) {
            let message = format!(
                "{field}: {location} and {other} are both called {namespace:?}; rename one of them in {field}.name"
            );
            return Err(Rejection { reason: reason::INVALID_SPEC, message });
        }
        let text = match HashList::parse(bytes) {
            Ok(Some(list)) => self.convert_list(&list, &namespace, &location)?,
            Ok(None) => rule_text(bytes, &location)?,
            Err(error) => {
                let message = format!("{location} cannot be used as a hash list: {error}");
                if !self.skip_invalid {
                    return Err(Rejection { reason: reason::RULES_BROKEN, message });
                }
                self.warnings.push(message);
                rule_text(bytes, &location)?
            }
        };
        self.locations.insert(namespace.clone(), location);
        self.sources.push(RulesetSource { namespace, text });
        Ok(())
    }

    /// Returns the rules for a hash list. The limit applies to all lists together, because they form one version.
    fn convert_list(&mut self, list: &HashList, namespace: &str, location: &str) -> Result<String, Rejection> {
        self.hashes += list.hashes.len();
        if self.hashes > MAX_LIST_HASHES {
            let message = format!(
                "spec.sources has more than {MAX_LIST_HASHES} hashes; build a BatchDataset from them, and list it as \
                 NAME:bad in the Corpus's spec.datasets"
            );
            return Err(Rejection { reason: reason::RULES_TOO_LARGE, message });
        }
        self.warnings.extend(list.warning(namespace).map(|warning| format!("{location}: {}", warning.message)));
        Ok(list.to_rules())
    }
}

fn rule_text(bytes: &[u8], location: &str) -> Result<String, Rejection> {
    let Ok(text) = str::from_utf8(bytes) else {
        let message = format!("{location} is binary; save the rules as UTF-8, and write other bytes as \\x escapes");
        return Err(Rejection { reason: reason::RULES_BROKEN, message });
    };
    // Windows editors add a byte order mark, which libyara rejects.
    Ok(rules::sanitize_metadata(text.strip_prefix('\u{feff}').unwrap_or(text)).into_owned())
}

fn strip_extension(key: &str) -> &str {
    key.strip_suffix(".yar").or_else(|| key.strip_suffix(".yara")).filter(|rest| !rest.is_empty()).unwrap_or(key)
}

#[cfg(test)]
mod tests {
    use crd::ByteString;

    use super::*;

    const MD5: &str = "44d88612fea8a8f36de82e1278abb02f";

    fn inline(name: &str, text: &str) -> RuleSource {
        RuleSource { name: name.into(), inline: Some(text.into()), config_map: None }
    }

    fn from_map(name: &str, map: &str, key: Option<&str>) -> RuleSource {
        let config_map = Some(ConfigMapKey { name: map.into(), key: key.map(Into::into) });
        RuleSource { name: name.into(), inline: None, config_map }
    }

    fn maps(keys: &[(&str, &str)]) -> BTreeMap<String, ConfigMap> {
        let data = keys.iter().map(|(key, text)| ((*key).to_owned(), (*text).to_owned())).collect();
        BTreeMap::from([("rules".to_owned(), ConfigMap { data: Some(data), ..ConfigMap::default() })])
    }

    fn rejection(sources: &[RuleSource], maps: &BTreeMap<String, ConfigMap>) -> (&'static str, String) {
        let Rejection { reason, message } = gather(sources, maps, false).unwrap_err();
        (reason, message)
    }

    #[test]
    fn only_keys_with_a_rule_extension_are_read() {
        let maps = maps(&[("a.yar", "\u{feff}rule a"), ("b.yara", "rule b"), ("README", "no rules"), (".yar", "none")]);
        let gathered = gather(&[from_map("all", "rules", None), inline("c.yar", "rule c")], &maps, false).unwrap();
        let texts: Vec<_> = gathered.sources.iter().map(|it| (it.namespace.as_str(), it.text.as_str())).collect();
        assert_eq!(texts, [("all/a", "rule a"), ("all/b", "rule b"), ("c", "rule c")]);
        assert_eq!(gathered.locations["all/b"], "ConfigMap rules, key b.yara");
        assert_eq!(gathered.locations["c"], "spec.sources[1] (c.yar)");
    }

    #[test]
    fn keys_that_no_source_reads_get_a_warning() {
        let maps = maps(&["a.yar", "b.rules", "C.YAR", "README", "iocs.txt"].map(|key| (key, "rule a")));
        let sources = [from_map("all", "rules", None), from_map("iocs", "rules", Some("iocs.txt"))];
        let message = |keys: &str| {
            format!(
                "spec.sources[0].configMap: ConfigMap rules has ignored keys: {keys}; end a key in lowercase .yar or \
                 .yara, or name it in the configMap.key of another source"
            )
        };
        let expected = [Warning::mistake(message("C.YAR, b.rules")), Warning::remark(message("README"))];
        assert_eq!(gather(&sources, &maps, false).unwrap().ignored, expected);
        assert_eq!(gather(&sources[1..], &maps, false).unwrap().ignored, [], "the source selects one key");
    }

    #[test]
    fn named_key_needs_no_extension() {
        let source = from_map("web.yar", "rules", Some("README"));
        let gathered = gather(&[source], &maps(&[("README", "rule a")]), false).unwrap();
        assert_eq!(gathered.sources[0].namespace, "web");
    }

    #[test]
    fn missing_source_names_its_field() {
        let maps = maps(&[("x.txt", "")]);
        let (reason, message) = rejection(&[inline("a", ""), from_map("b", "ruels", None)], &maps);
        assert_eq!(reason, reason::REFERENCE_NOT_FOUND);
        assert!(message.contains("spec.sources[1].configMap.name") && message.contains("\"ruels\""), "{message}");
        let (_, message) = rejection(&[from_map("b", "rules", Some("y.txt"))], &maps);
        assert!(message.contains("it has x.txt"), "{message}");
        let (_, message) = rejection(&[from_map("b", "rules", None)], &maps);
        assert!(message.contains(".yar or .yara"), "{message}");
    }

    #[test]
    fn duplicate_source_names_are_rejected() {
        let sources = [inline("a.yar", ""), from_map("a.yara", "rules", Some("x.yar"))];
        let (reason, message) = rejection(&sources, &maps(&[("x.yar", "")]));
        assert_eq!(reason, reason::INVALID_SPEC);
        assert!(message.contains("ConfigMap rules, key x.yar and spec.sources[0] (a.yar)"), "{message}");
    }

    fn binary_map(bytes: Vec<u8>) -> BTreeMap<String, ConfigMap> {
        let binary_data = Some(BTreeMap::from([("iocs.txt".to_owned(), ByteString(bytes))]));
        BTreeMap::from([("rules".to_owned(), ConfigMap { binary_data, ..ConfigMap::default() })])
    }

    #[test]
    fn hash_list_becomes_rules_from_every_kind_of_source() {
        let list = format!("{MD5}\r\n");
        let utf16 = format!("\u{feff}{list}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let keyed = from_map("iocs", "rules", Some("iocs.txt"));
        let expected = format!(
            "// Generated from a list of 1 hash.\nimport \"hash\"\n\
             rule md5_{MD5} {{ meta: severity = \"high\" condition: hash.md5(0, filesize) == \"{MD5}\" }}\n"
        );
        for (source, maps) in [
            (inline("iocs", &list), BTreeMap::new()),
            (keyed.clone(), maps(&[("iocs.txt", list.as_str())])),
            (keyed, binary_map(utf16)),
        ] {
            let Gathered { sources, warnings, .. } = gather(&[source], &maps, false).unwrap();
            assert_eq!(sources, [RulesetSource { namespace: "iocs".to_owned(), text: expected.clone() }]);
            assert_eq!(warnings, [""; 0]);
        }
    }

    #[test]
    fn binary_key_with_a_rule_extension_is_converted_or_reported() {
        let list = [MD5.as_bytes(), b";caf\xe9".as_slice()].concat();
        let data = [("a.yar", list), ("b.yar", b"rule b \xff".to_vec())];
        let binary_data = Some(data.into_iter().map(|(key, bytes)| (key.to_owned(), ByteString(bytes))).collect());
        let maps = BTreeMap::from([("rules".to_owned(), ConfigMap { binary_data, ..ConfigMap::default() })]);
        let Gathered { sources, ignored, .. } = gather(&[from_map("all", "rules", None)], &maps, false).unwrap();
        assert_eq!(sources.iter().map(|it| it.namespace.as_str()).collect::<Vec<_>>(), ["all/a"]);
        let message = "ConfigMap rules, key b.yar is skipped because it is binary; save it as UTF-8";
        assert_eq!(ignored, [Warning::mistake(message.to_owned())]);
    }

    #[test]
    fn skipped_lines_and_unusable_lists_are_reported() {
        let partial = inline("iocs", &format!("{MD5}\nd41d8cd98f00b204e9800998ecf8427e\n"));
        let warning =
            "spec.sources[0] (iocs): parts of the hash list iocs are skipped: line 2 (the hash of an empty file)";
        assert_eq!(gather_inline(&[partial], false).unwrap().warnings, [warning]);

        let json = [inline("iocs", &format!("{{\"md5\": \"{MD5}\", "))];
        let message = format!("spec.sources[0] (iocs) cannot be used as a hash list: {}", rules::HashListError::Markup);
        assert_eq!(rejection(&json, &BTreeMap::new()), (reason::RULES_BROKEN, message.clone()));
        assert_eq!(gather_inline(&json, true).unwrap().warnings, [message]);

        let (_, message) = rejection(&[from_map("a", "rules", Some("iocs.txt"))], &binary_map(b"rule a \xff".to_vec()));
        assert!(message.starts_with("ConfigMap rules, key iocs.txt is binary; save the rules as UTF-8"), "{message}");
    }

    #[test]
    fn hashes_of_all_lists_count_towards_the_limit() {
        let mut gathered = Gathered { hashes: MAX_LIST_HASHES - 1, ..Gathered::default() };
        let results = ["a", "b"].map(|name| gathered.add(name.to_owned(), MD5.as_bytes(), name.to_owned(), "spec"));
        assert_eq!(results.map(|result| result.map_err(|it| it.reason)), [Ok(()), Err(reason::RULES_TOO_LARGE)]);
    }

    #[test]
    fn oversized_rules_are_rejected_with_a_remedy() {
        let half = format!("rule a {}", "x".repeat(MAX_RULESET_BYTES / 2));
        let (reason, message) = rejection(&[inline("a", &half), inline("b", &half)], &BTreeMap::new());
        assert_eq!(reason, reason::RULES_TOO_LARGE);
        assert!(message.contains("several YaraRulesets"), "{message}");
    }
}
