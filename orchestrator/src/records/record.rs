//! The stored object: a report's hits, and the segments from which they were collected.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{BufReader, BufWriter, Read as _},
    sync::Arc,
};

use scheduling::Corpus;
use serde::{Deserialize, Serialize};
use types::{Digest, LeaseId, Timestamp};

use super::{Hit, Place, stamps::block_of, unopened::Unopened};
use crate::cell::path_of;

/// The first byte of the object. MessagePack in a zstd frame follows.
const VERSION: u8 = 1;
/// Maximum memory of a record's hits. It holds at most 210,000.
pub(super) const MAX_HIT_BYTES: usize = 64 << 20;
const MAX_DECODED_BYTES: u64 = 1 << 30;

/// The place of a hit, and the number of its indicator.
pub(super) type HitKey = Arc<(Place, u32)>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    /// `None` until the first update.
    pub(crate) header: Option<Header>,
    /// The JSON of each indicator that has a hit, so that readers need not load the report's sources.
    pub(crate) indicators: BTreeMap<u32, String>,
    /// By the name and the URL of the corpus.
    pub(super) corpora: BTreeMap<(String, String), CorpusRecord>,
    /// The digest of the findings objects of the last state in which all were read or lost, and that state's time.
    pub(super) findings_read: Option<(Digest, Timestamp)>,
    /// Whether the record has been current since the report's last search.
    pub(crate) is_settled: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Header {
    /// Whether the report has names or hashes.
    pub(super) has_look_ups: bool,
    /// Whether some indicator can have no answer.
    pub(crate) has_problem: bool,
    pub(super) may_have_expired: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CorpusRecord {
    /// By place and indicator. An update works on a copy of the record, which shares the hits that it does not change.
    pub(crate) hits: BTreeMap<HitKey, Arc<Hit>>,
    /// The findings objects that were read, by segment.
    pub(super) findings: BTreeMap<u32, FindingsStamp>,
    /// The finished look-ups, by block.
    pub(super) look_ups: BTreeMap<u32, LookedUp>,
    /// The most hits that one cut has removed from each block. A sum would count a hit again whenever it is found.
    pub(crate) omitted: BTreeMap<u32, u64>,
    pub(crate) unopened: Unopened,
}

/// The facts that determine the hits in a segment's findings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FindingsStamp {
    pub(super) manifest: Digest,
    pub(super) lease: LeaseId,
    /// Number of files whose findings a later version has taken over.
    pub(super) carried: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LookedUp {
    pub(super) stamp: super::stamps::Stamp,
    /// Encoded `AnswerCoverage` messages, which are empty without gaps.
    pub(super) name_gaps: Vec<u8>,
    pub(super) hash_gaps: Vec<u8>,
    /// False for a look-up of release 0.6, which missed streams and Prefetch files and must be repeated.
    #[serde(default)]
    pub(super) has_name_evidence: bool,
}

pub(super) fn key_of(corpus: &Corpus) -> (String, String) {
    (corpus.key.name.to_string(), corpus.spec.url.clone())
}

impl Record {
    pub(super) fn encode(&self) -> Result<(Digest, Vec<u8>), String> {
        let failed = |error: &dyn std::error::Error| format!("failed to encode the record of a report: {error}");
        // Uncompressed, the encoding would be larger than the record.
        let mut plain = BufWriter::new(zstd::Encoder::new(vec![VERSION], 0).map_err(|error| failed(&error))?);
        rmp_serde::encode::write_named(&mut plain, self).map_err(|error| failed(&error))?;
        let encoder = plain.into_inner().map_err(|error| failed(error.error()))?;
        let content = encoder.finish().map_err(|error| failed(&error))?;
        Ok((Digest::of(&content), content))
    }

    pub(super) fn decode(digest: Digest, content: &[u8]) -> Result<Self, String> {
        if Digest::of(content) != digest {
            return Err("its content does not match its digest".to_owned());
        }
        let frame = content.strip_prefix(&[VERSION]).ok_or("it has an unknown version")?;
        let plain = zstd::Decoder::new(frame).map_err(|error| error.to_string())?.take(MAX_DECODED_BYTES);
        rmp_serde::from_read(BufReader::new(plain)).map_err(|error| error.to_string())
    }

    pub(crate) fn part(&self, corpus: &Corpus) -> Option<&CorpusRecord> {
        self.corpora.get(&key_of(corpus))
    }

    pub(super) fn part_mut(&mut self, corpus: &Corpus) -> &mut CorpusRecord {
        self.corpora.entry(key_of(corpus)).or_default()
    }

    /// Returns the approximate memory, in bytes.
    pub(super) fn memory(&self) -> usize {
        let stamps: usize = self.corpora.values().map(|part| part.findings.len() + part.look_ups.len()).sum();
        let unopened: usize = self.corpora.values().map(|part| part.unopened.memory()).sum();
        1_024 + unopened + stamps * 160 + self.indicators.values().map(String::len).sum::<usize>() + self.hit_bytes()
    }

    pub(crate) fn hit_count(&self) -> u64 {
        self.corpora.values().map(|part| part.hits.len() as u64).sum()
    }

    fn hit_bytes(&self) -> usize {
        self.corpora.values().flat_map(|part| part.hits.keys()).map(|key| key.0.memory()).sum()
    }

    /// Cuts the hits to 90% of `max_bytes` if they exceed it. Prefers each indicator's best and earliest hit on each
    /// host, then strong hits, then early ones.
    pub(super) fn limit(&mut self, corpora: &[&Corpus], max_bytes: usize) {
        if self.hit_bytes() <= max_bytes {
            return;
        }
        let mut all: Vec<(usize, HitKey, Arc<Hit>)> = Vec::new();
        for (at, corpus) in corpora.iter().enumerate() {
            all.extend(std::mem::take(&mut self.part_mut(corpus).hits).into_iter().map(|(key, hit)| (at, key, hit)));
        }
        all.sort_by_key(|(.., hit)| (hit.grade, hit.first_seen_ms.unwrap_or(u64::MAX), hit.position.segment));
        let roots: Vec<_> = corpora.iter().map(|corpus| path_of(&corpus.spec.url, b"")).collect();
        let mut seen = BTreeSet::new();
        // Positions are ranked instead of hits, which would take a second copy of them.
        let (first, others): (Vec<usize>, Vec<usize>) = (0..all.len()).partition(|position| {
            let (at, key, _) = &all[*position];
            let (place, indicator) = &**key;
            let (pattern, key) =
                (corpora[*at].spec.host_pattern.as_ref(), place.path.strip_prefix(roots[*at].as_slice()));
            let host = pattern.zip(key).and_then(|(pattern, key)| pattern.host_of(key));
            seen.insert((*indicator, host.map(<[u8]>::to_vec)))
        });
        let mut bytes = 0;
        let mut is_kept = vec![false; all.len()];
        for position in first.into_iter().chain(others) {
            let (_, key, _) = &all[position];
            bytes += key.0.memory();
            is_kept[position] = bytes <= max_bytes / 10 * 9;
        }
        let mut omitted = BTreeMap::<(usize, u32), u64>::new();
        for ((at, key, hit), is_kept) in all.into_iter().zip(is_kept) {
            if is_kept {
                self.part_mut(corpora[at]).hits.insert(key, hit);
            } else {
                *omitted.entry((at, block_of(hit.position.segment))).or_default() += 1;
            }
        }
        for ((at, block), count) in omitted {
            let most = self.part_mut(corpora[at]).omitted.entry(block).or_default();
            *most = count.max(*most);
        }
    }
}

impl CorpusRecord {
    /// Adds a hit. It replaces the hit that its file had before it was hashed.
    pub(super) fn add(&mut self, corpus: &Corpus, key: HitKey, mut hit: Arc<Hit>) {
        let unhashed = (Place { path: key.0.path.clone(), ..Place::default() }, key.1);
        if key.0.member.is_empty()
            && self.hits.get(&unhashed).is_some_and(|it| !it.is_expired && it.position.may_be(&hit.position, corpus))
            && let Some(earlier) = self.hits.remove(&unhashed)
        {
            let hit = Arc::make_mut(&mut hit);
            let is_dated = hit.is_dated;
            hit.merge(&earlier, corpus);
            hit.is_dated = is_dated;
        }
        self.hits.entry(key).and_modify(|known| Arc::make_mut(known).merge(&hit, corpus)).or_insert(hit);
    }

    /// Removes the hit of a finding that a later version of its file has taken over.
    pub(super) fn remove_carried(&mut self, corpus: &Corpus, key: &(Place, u32), hit: &Hit) {
        if self.hits.get(key).is_some_and(|it| !it.is_looked_up && it.position.may_be(&hit.position, corpus)) {
            self.hits.remove(key);
        }
    }
}
