//! The file that `yarac` writes and `yara -C` reads.
//!
//! The file has three parts: a header, the rule sources as JSON, and the cached analysis of the rules. The sources have
//! been checked, and their includes are resolved.
//!
//! libyara's own binary format is not used, for two reasons. The prefilter needs the sources, and libyara's format is
//! not safe to load from an untrusted file.

use rules::{ANALYZER_VERSION, RuleFile, YaraCliSources};
use serde::{Deserialize, Serialize};

use crate::RuleCache;

/// The file header. It has libyara's magic bytes, followed by a format version that libyara never used. The real
/// `yara -C` therefore rejects the file with a clear error.
const HEADER: &[u8] = b"YARA\0dragnet 2\n";
/// The header of file format version 1, which has no cached analysis of the rules.
const HEADER_1: &[u8] = b"YARA\0dragnet 1\n";

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompiledRules {
    /// The source of each rule file, in command-line order.
    sources: Vec<Source>,
    /// The values of `--define`.
    pub defines: Vec<Vec<u8>>,
    pub max_strings_per_rule: Option<i64>,
    #[serde(default)]
    pub strict_escape: bool,
    /// The version of the analyzer that produced the cached rule analysis. The analysis itself is stored after the
    /// JSON. Empty if the file has no analysis.
    #[serde(default)]
    analyzer: String,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Source {
    namespace: String,
    text: String,
}

/// Returns whether a file was written by any `yarac`, Dragnet's or YARA's.
pub fn is_compiled(bytes: &[u8]) -> bool {
    bytes.starts_with(b"YARA")
}

impl CompiledRules {
    pub fn new(
        gathered: &YaraCliSources,
        defines: Vec<Vec<u8>>,
        max_strings_per_rule: Option<i64>,
        strict_escape: bool,
    ) -> Self {
        let mut files = Vec::new();
        for namespace_source in &gathered.sources {
            let source =
                |text: &str| Source { namespace: namespace_source.source.namespace.clone(), text: text.to_owned() };
            files.extend(namespace_source.files().map(|(index, text)| (index, source(text))));
        }
        files.sort_by_key(|(index, _)| *index);
        Self {
            sources: files.into_iter().map(|(_, source)| source).collect(),
            defines,
            max_strings_per_rule,
            strict_escape,
            analyzer: ANALYZER_VERSION.to_owned(),
        }
    }

    /// Serializes the rules and their cached analysis. Only the entries of `cache` that the analysis used are included.
    pub fn encode(&self, cache: &RuleCache) -> serde_json::Result<Vec<u8>> {
        let mut bytes = HEADER.to_vec();
        serde_json::to_writer(&mut bytes, self)?;
        bytes.extend(cache.export());
        Ok(bytes)
    }

    /// Decodes a compiled rules file. Also returns the file's cached rule analysis, if that is compatible with this
    /// Dragnet release.
    ///
    /// On failure, returns the error line to print. The line starts with the message that `yara` prints.
    pub fn decode(bytes: &[u8]) -> Result<(Self, Option<RuleCache>), &'static str> {
        match bytes.strip_prefix(HEADER).or_else(|| bytes.strip_prefix(HEADER_1)) {
            Some(body) => Self::decode_body(body).ok_or("corrupt compiled rules file."),
            None if is_compiled(bytes) => Err("rules were compiled with a different version of YARA; \
                                               compile their sources with `dragnet yarac`"),
            None => Err("invalid compiled rules file."),
        }
    }

    fn decode_body(body: &[u8]) -> Option<(Self, Option<RuleCache>)> {
        let mut values = serde_json::Deserializer::from_slice(body).into_iter::<Self>();
        let rules = values.next()?.ok()?;
        let analysis = &body[values.byte_offset()..];
        let cache = (rules.analyzer == ANALYZER_VERSION).then(|| RuleCache::import(analysis.to_vec()));
        Some((rules, cache))
    }

    /// Returns the sources as rule files. Diagnostics show `path` as the name of each file.
    pub fn files(&self, path: &str) -> Vec<RuleFile> {
        let file = |Source { namespace, text }: &Source| RuleFile {
            namespace: namespace.clone(),
            path: path.to_owned(),
            bytes: text.clone().into_bytes(),
        };
        self.sources.iter().map(file).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A compiled rules file in format version 1. Users keep such files, so every later release must be able to read
    /// this format.
    const VERSION_1: &[u8] = b"YARA\0dragnet 1\n\
        {\"sources\":[{\"namespace\":\"n\",\"text\":\"rule r { condition: a }\"}],\
        \"defines\":[[97,61,49]],\"max_strings_per_rule\":7}";

    #[test]
    fn version_1_is_read() {
        let (rules, analysis) = CompiledRules::decode(VERSION_1).unwrap();
        assert!(analysis.is_none());
        let files = rules.files("path");
        assert_eq!((files[0].namespace.as_str(), &files[0].bytes[..]), ("n", &b"rule r { condition: a }"[..]));
        assert_eq!((rules.defines, rules.max_strings_per_rule), (vec![b"a=1".to_vec()], Some(7)));
    }

    #[test]
    fn the_analysis_is_kept_only_for_the_same_analyzer() {
        use rules::Cache as _;
        let (cache, key) = (RuleCache::default(), types::Digest::of(b"key"));
        cache.insert(key, b"value".to_vec());
        let mut rules = CompiledRules::new(&rules::load_yara_cli(Vec::new()), Vec::new(), None, false);
        let (decoded, analysis) = CompiledRules::decode(&rules.encode(&cache).unwrap()).unwrap();
        assert_eq!((&decoded, analysis.unwrap().get(&key)), (&rules, Some(&b"value"[..])));

        rules.analyzer = "another".to_owned();
        assert!(CompiledRules::decode(&rules.encode(&cache).unwrap()).unwrap().1.is_none());
    }

    #[test]
    fn every_truncation_is_rejected() {
        for length in 0..VERSION_1.len() {
            assert!(CompiledRules::decode(&VERSION_1[..length]).is_err(), "{length}");
        }
    }
}
