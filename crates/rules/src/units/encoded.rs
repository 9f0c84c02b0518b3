//! The serialized form of [`Units`], which passes from the cache to scanners without being decoded in between.

use std::{collections::BTreeMap, sync::Arc};

use types::{Digest, Engine, RulesetArtifact, RulesetSource, UnitSource};

use super::{Unit, Units, by_source, cache_key};
use crate::{
    Analyzer, Literal,
    analyzer::{Text, content_key},
    preconditions::StepBudget,
};

const ENCODED_ANALYSIS: &[u8] = b"encoded analysis";
const INFALLIBLE: &str = "MessagePack can represent every value in units";

/// Serialized [`Units`]. Clones share the bytes.
#[derive(Clone, Debug)]
pub struct EncodedUnits {
    engine: Engine,
    /// A MessagePack pair: [`Units`] without `units` and `literals`, and the pair of those two, which is the analysis.
    bytes: Arc<Vec<u8>>,
}

impl EncodedUnits {
    /// Prepares the units of `artifact` for scanning.
    pub fn from_artifact(analyzer: &Analyzer<'_>, artifact: &RulesetArtifact) -> Self {
        let RulesetArtifact { engine, conventions, .. } = *artifact;
        let rest = Units { sources: artifact.sources.clone(), engine, conventions, ..Units::default() };
        let (texts, key) = cache_key(&rest.sources, &by_source(artifact.units.iter()));
        Self::analyze(analyzer, &rest, &texts, &key, || artifact.units.clone())
    }

    /// Prepares the units of several artifacts for one scan on the analyzer's engine. Each keeps its conventions.
    ///
    /// Every namespace gets its artifact's key and a slash as a prefix, so the keys must not contain a slash.
    pub fn from_artifacts(analyzer: &Analyzer<'_>, artifacts: &BTreeMap<&str, &RulesetArtifact>) -> Self {
        let mut prefixed: Vec<_> = artifacts.iter().map(|(name, artifact)| (format!("{name}/"), *artifact)).collect();
        // Sources are ordered by namespace, and the slash can change the order of the keys.
        prefixed.sort_by(|a, b| a.0.cmp(&b.0));
        let mut rest = Units { engine: analyzer.memo.engine, ..Units::default() };
        let mut units = Vec::new();
        let mut next_source = 0_u32;
        for (prefix, artifact) in prefixed {
            for unit in &artifact.units {
                // Two artifacts may have the same unit.
                let digest = Digest::of_parts([prefix.as_bytes(), &unit.digest.as_bytes()[..]]);
                units.push(UnitSource { digest, source: next_source + unit.source, ..unit.clone() });
            }
            for RulesetSource { namespace, text } in &artifact.sources {
                rest.sources.push(RulesetSource { namespace: format!("{prefix}{namespace}"), text: text.clone() });
                if artifact.conventions.is_default() {
                    rest.default_convention_sources.insert(next_source);
                }
                next_source += 1;
            }
            // THOR's conventions only weaken preconditions, which therefore stay valid for the other sources.
            if !artifact.conventions.is_default() {
                rest.conventions = artifact.conventions;
            }
        }
        let (texts, key) = cache_key(&rest.sources, &by_source(units.iter()));
        Self::analyze(analyzer, &rest, &texts, &key, || units)
    }

    /// Splits `sources` for the analyzer's engine, and prepares all units for scanning.
    pub fn from_sources(analyzer: &Analyzer<'_>, mut sources: Vec<RulesetSource>) -> Self {
        sources.sort_by(|a, b| a.namespace.cmp(&b.namespace));
        let rest = Units { sources, engine: analyzer.memo.engine, ..Units::default() };
        let (texts, key) = Text::of_sources(&rest.sources);
        Self::analyze(analyzer, &rest, &texts, &key, || analyzer.split_sorted(rest.engine, &rest.sources, &texts))
    }

    /// Encodes `rest` with the analysis that is cached under `key`, or else with that of the units from `split`.
    fn analyze(
        analyzer: &Analyzer<'_>,
        rest: &Units,
        texts: &[Text<'_>],
        key: &Digest,
        split: impl FnOnce() -> Vec<UnitSource>,
    ) -> Self {
        let memo = analyzer.memo.for_engine(rest.engine);
        if let Some(analysis) = memo.get_encoded(ENCODED_ANALYSIS, key) {
            return Self::new(rest, analysis);
        }
        let (wanted, budget) = (split(), StepBudget::new());
        let mut by_source = by_source(wanted.iter());
        // Sources without units keep their numbers too.
        (0..).take(texts.len()).for_each(|source| _ = by_source.entry(source).or_default());
        let analysis = Units::analyze(analyzer, memo, rest.conventions, texts, &by_source, &budget);
        let analysis = rmp_serde::to_vec(&analysis).expect(INFALLIBLE);
        let encoded = Self::new(rest, &analysis);
        if !budget.has_run_short() {
            memo.insert_encoded(ENCODED_ANALYSIS, key, analysis);
        }
        encoded
    }

    fn new(rest: &Units, analysis: &[u8]) -> Self {
        const PAIR: u8 = 0x92;
        let mut bytes = Vec::with_capacity(rest.bytes() + analysis.len() + 256 * rest.sources.len());
        bytes.push(PAIR);
        rmp_serde::encode::write(&mut bytes, rest).expect(INFALLIBLE);
        bytes.extend_from_slice(analysis);
        Self { engine: rest.engine, bytes: Arc::new(bytes) }
    }

    /// Returns a copy in which the name of a nameless file is undefined instead of empty.
    ///
    /// The preconditions stay valid, because a rule then matches only files that it would match with an empty name.
    #[must_use]
    pub fn with_undefined_names(&self) -> Self {
        let decoded: DecodedUnits = rmp_serde::from_slice(&self.bytes).expect("the bytes are encoded units");
        Units { has_undefined_names: true, ..decoded.into() }.encode()
    }

    pub fn engine(&self) -> Engine {
        self.engine
    }

    /// Returns the bytes, which deserialize to [`DecodedUnits`].
    pub fn bytes(&self) -> &Arc<Vec<u8>> {
        &self.bytes
    }

    /// Returns a hash of the rules and their analysis.
    pub fn cache_key(&self) -> Digest {
        content_key(&self.bytes)
    }
}

/// The result of deserializing [`EncodedUnits::bytes`].
#[derive(Debug, serde::Deserialize)]
pub struct DecodedUnits(Units, (Vec<Unit>, Vec<Literal>));

impl From<DecodedUnits> for Units {
    fn from(DecodedUnits(rest, (units, literals)): DecodedUnits) -> Self {
        Self { units, literals, ..rest }
    }
}

impl Units {
    pub fn encode(&self) -> EncodedUnits {
        let (sources, unfiltered, disabled) = (self.sources.clone(), self.unfiltered.clone(), self.disabled.clone());
        let unfiltered_hash_rules = self.unfiltered_hash_rules.clone();
        let rest = Self {
            sources,
            unfiltered,
            unfiltered_hash_rules,
            default_convention_sources: self.default_convention_sources.clone(),
            disabled,
            units: Vec::new(),
            literals: Vec::new(),
            ..*self
        };
        let bytes = rmp_serde::to_vec(&(rest, (&self.units, &self.literals))).expect(INFALLIBLE);
        EncodedUnits { engine: self.engine, bytes: Arc::new(bytes) }
    }
}
