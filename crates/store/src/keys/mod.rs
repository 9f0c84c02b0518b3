//! The keys of all objects in a cluster's storage. No other module knows the layout.
//!
//! ```text
//! manifests/<2 hex>/<digest>                     the files in a segment
//! hashes/<2 hex>/<manifest digest>               SHA-256 of each of those files
//! identities/<tenant>/<2 hex>/<manifest digest>    their other hashes, first-seen times and archive members
//! ctimes/<2 hex>/<manifest digest>               change time of each of those files; updated by listings
//! catalogs/<2 hex>/<digest>                      the files in a key range, sorted by key; can be rebuilt
//! catalogs/unordered/<digest of a URL>           present if that bucket lists its keys in an unknown order
//! index/<format>/<2 hex>/<manifest digest>       content index of a segment; can be rebuilt
//! hash-index/<tenant>/<corpus>/<id>/<name>       a part of a run, or a pack of places; can be rebuilt
//! rulesets/<digest>.json                         sources and units of a version
//! reports/<tenant>/<digest>                      the recorded hits of a report
//! findings/<tenant>/<ruleset>/v<version>/<corpus>/<segment>-<lease>.parquet
//! findings/<tenant>/<ruleset>/v<version>/<corpus>/<segment>-<lease>.unanswered.jsonl
//! costs/units.json                               accumulated rule costs; updated by workers
//! proofs/wrong.json                              rules that bypass the prefilter; updated by workers
//! proofs/noticed.json                            when a leader first saw each of those; updated by leaders
//! litter/<directory>/<digest>.txt                unreferenced objects of that directory, and since when
//! scrub/<name>.json                              the progress of a cluster's scrub; updated by leaders
//! tag-checks/<name>/<tenant>/<destination>.json  the segments whose tags are not verified yet; updated by leaders
//! replaced/<manifest digest>.txt                 objects that the merge into that segment replaced
//! backup-marks/<name>-<log index>                empty; its modification time tells when a backup was taken
//! audit/<archive>/<tenant>/<first index>-<last index>.jsonl    audit records; never deleted
//! revocations/<tenant>/<digest>.json             a revoked API token or approved location; never deleted
//! access/<name>/<log index>.json                 a cluster's access ledger; a newer one replaces it
//! clusters/<name>                                heartbeat of a cluster that uses this storage
//! markers/<name>                                 marker object; the cluster writes only while it exists
//! reserve/<number>                               holds space on a local disk; written by leaders, not as an object
//! clock                                          empty; written to read the storage's clock
//! conditional-writes                             probe object for conditional writes
//! ```
//! The 2 hex digits keep local directories small, and do no harm in object stores.

mod audit;

use types::{CorpusKey, Digest, LeaseId, RulesetKey, RulesetVersion, SegmentOrdinal, Tenant};

pub use audit::{AuditObject, audit_change, audit_prefix};

/// The end of the name of each object in a backup location.
pub const BACKUP_SUFFIX: &str = ".backup";
/// Key of the probe object for conditional writes. See [`crate::Store::requiring_conditional_writes`].
pub const CONDITIONAL_WRITE_PROBE: &str = "conditional-writes";

/// Key of an empty object that a node without a cluster writes to read the storage's clock.
pub const CLOCK_PROBE: &str = "clock";

/// Key of the object in which workers accumulate the scan cost of each rule unit.
pub const UNIT_COSTS: &str = "costs/units.json";

/// Key of the list of units that bypass the prefilter because of a false negative.
pub const PREFILTER_MISSES: &str = "proofs/wrong.json";

/// Key of the object that records when a leader first saw each prefilter false negative.
pub const PREFILTER_MISSES_SEEN: &str = "proofs/noticed.json";

/// Prefix of the garbage collector's lists of unreferenced objects.
pub const GC_CANDIDATES: &str = "litter";

/// Returns the key of a list of unreferenced objects under `dir`, given the digest of the list.
pub fn gc_candidates(dir: &str, list: &Digest) -> String {
    format!("{GC_CANDIDATES}/{dir}/{list}.txt")
}

/// Returns the directory that a list of unreferenced objects covers. It is empty for the lists of release 0.4 and
/// earlier, which cover the whole storage.
pub fn gc_candidates_dir(key: &str) -> &str {
    let path = key.split_once('/').map_or("", |(_, path)| path);
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}

/// Returns the key of the object from which a new leader resumes the cluster's scrub.
pub fn scrub_checkpoint(cluster: &str) -> String {
    format!("scrub/{cluster}.json")
}

/// Returns whether `name` has the form of a backup's, such as `20261122T201500Z-main-1c1f5c9d4e-8123.backup`.
pub fn is_backup_name(name: &[u8]) -> bool {
    let Some(stem) = name.strip_suffix(BACKUP_SUFFIX.as_bytes()) else { return false };
    let Some((time, rest)) = str::from_utf8(stem).ok().and_then(|stem| stem.split_once('-')) else { return false };
    let Some((cluster_id, index)) = rest.rsplit_once('-') else { return false };
    let time_pattern = time.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte });
    time_pattern.eq(*b"00000000T000000Z") && !cluster_id.contains('/') && index.parse::<u64>().is_ok()
}

/// Returns the key of the object from which a new leader resumes the verification of a destination's tags.
pub fn tag_checkpoint(cluster: &str, destination: &types::DestinationKey) -> String {
    format!("tag-checks/{cluster}/{}/{}.json", destination.tenant, destination.name)
}

/// Prefix of the lists of objects that compaction replaced.
pub const REPLACED: &str = "replaced";

/// Returns the key of the list of objects that the merge into the segment with this `manifest` replaces. Each line has
/// the keys of one source segment, separated by spaces.
pub fn replaced(manifest: &Digest) -> String {
    format!("{REPLACED}/{manifest}.txt")
}

/// Prefix of the empty objects whose modification times tell when backups were taken.
pub const BACKUP_MARKS: &str = "backup-marks";

/// Returns the key of the mark for a backup of a cluster's state at this log `index`.
pub fn backup_mark(cluster: &str, index: u64) -> String {
    format!("{BACKUP_MARKS}/{cluster}-{index}")
}

/// Prefix of the records of revoked API tokens and approved locations.
pub const REVOCATIONS: &str = "revocations";

/// Returns the key of the record of one revocation, which `id` identifies.
pub fn revocation(tenant: &Tenant, id: &Digest) -> String {
    format!("{REVOCATIONS}/{tenant}/{id}.json")
}

/// Prefix of the copies of the access ledger, which records removed users, revocations and ended logins.
pub const ACCESS: &str = "access";

/// Returns the key of a cluster's access ledger at this log `index`. The keys of one cluster sort by index.
pub fn access_ledger(cluster_id: &str, index: u64) -> String {
    format!("{ACCESS}/{cluster_id}/{index:020}.json")
}

/// Prefix of the heartbeat objects. Each cluster that uses the storage periodically rewrites its own heartbeat object.
pub const HEARTBEATS: &str = "clusters";

/// Returns the key of a cluster's heartbeat object.
pub fn heartbeat(name: &str) -> String {
    format!("{HEARTBEATS}/{name}")
}

/// Prefix of the marker objects.
pub const MARKERS: &str = "markers";

/// Returns the key of a cluster's marker object, whose presence shows that the storage is mounted. See
/// [`crate::Store::requiring_marker`].
pub fn marker(cluster: &str) -> String {
    format!("{MARKERS}/{cluster}")
}

/// Returns the key of a segment's manifest.
pub fn manifest(digest: &Digest) -> String {
    fanned_out("manifests", digest)
}

/// Prefix of the objects that hold the SHA-256 of each segment's files.
pub const HASHES: &str = "hashes";

/// Returns the key of a segment's SHA-256 file hashes, given its manifest digest.
pub fn hashes(manifest: &Digest) -> String {
    fanned_out(HASHES, manifest)
}

/// Prefix of the objects that hold the other hashes, first-seen times and archive members of each segment's files.
pub const IDENTITIES: &str = "identities";

/// Returns the key of a segment's identities, given its manifest digest.
///
/// The key includes the tenant, because tenants could share a manifest before release 0.5.
pub fn identities(tenant: &Tenant, manifest: &Digest) -> String {
    fanned_out(&format!("{IDENTITIES}/{tenant}"), manifest)
}

/// Parses an identities key, and returns its tenant and manifest digest.
pub fn parse_identities(key: &str) -> Option<(Tenant, Digest)> {
    let tenant = key.split('/').nth(1)?.parse().ok()?;
    let manifest = key.rsplit_once('/')?.1.parse().ok()?;
    (identities(&tenant, &manifest) == key).then_some((tenant, manifest))
}

/// Returns the key of the object that holds the change times of a segment's local files. `manifest` is the digest of
/// the segment's manifest.
pub fn ctimes(manifest: &Digest) -> String {
    fanned_out("ctimes", manifest)
}

/// Returns the key of a key range's catalog.
pub fn catalog(digest: &Digest) -> String {
    fanned_out("catalogs", digest)
}

/// Returns the key of the object whose presence shows that the bucket at `url` lists its keys in an unknown order.
pub fn unordered_bucket(url: &str) -> String {
    format!("catalogs/unordered/{}", Digest::of(url.as_bytes()))
}

/// Parses a catalog key and returns its digest.
pub fn parse_catalog(key: &str) -> Option<Digest> {
    let digest = key.rsplit_once('/')?.1.parse().ok()?;
    (catalog(&digest) == key).then_some(digest)
}

/// Returns the key of a segment's content index, given the index format and the segment's manifest digest.
pub fn index(format: u32, manifest: &Digest) -> String {
    fanned_out(&format!("index/{format}"), manifest)
}

/// Parses a content index key, and returns its format and manifest digest.
pub fn parse_index(key: &str) -> Option<(u32, Digest)> {
    let format = key.strip_prefix("index/")?.split_once('/')?.0.parse().ok()?;
    let manifest = key.rsplit_once('/')?.1.parse().ok()?;
    (index(format, &manifest) == key).then_some((format, manifest))
}

/// Prefix of the objects of hash indexes.
pub const HASH_INDEX: &str = "hash-index";

/// Returns the key of one part of a run of a corpus's hash index.
pub fn hash_run(corpus: &CorpusKey, id: u64, part: u32) -> String {
    format!("{HASH_INDEX}/{}/{}/{id:016x}/{part}", corpus.tenant, corpus.name)
}

/// Returns the key of the places that the build of a run wrote.
pub fn hash_pack(corpus: &CorpusKey, id: u64) -> String {
    format!("{HASH_INDEX}/{}/{}/{id:016x}/places", corpus.tenant, corpus.name)
}

/// Parses a key made by [`hash_run`] or [`hash_pack`], and returns its corpus and ID.
pub fn parse_hash_index(key: &str) -> Option<(CorpusKey, u64)> {
    let [HASH_INDEX, tenant, name, id, part] = *key.split('/').collect::<Vec<_>>() else { return None };
    let corpus = CorpusKey { tenant: tenant.parse().ok()?, name: name.parse().ok()? };
    let id = u64::from_str_radix(id, 16).ok()?;
    let expected = part.parse().map_or_else(|_| hash_pack(&corpus, id), |part| hash_run(&corpus, id, part));
    (expected == key).then_some((corpus, id))
}

/// Returns the key of a ruleset version's sources and units.
pub fn ruleset(digest: &Digest) -> String {
    format!("rulesets/{digest}.json")
}

/// Parses a ruleset key and returns its digest.
pub fn parse_ruleset(key: &str) -> Option<Digest> {
    let digest = key.strip_prefix("rulesets/")?.strip_suffix(".json")?.parse().ok()?;
    (ruleset(&digest) == key).then_some(digest)
}

/// Prefix of the records of reports' hits.
pub const REPORT_RECORDS: &str = "reports";

/// Returns the key of a report's record, given the digest of its content.
pub fn report_record(tenant: &Tenant, digest: &Digest) -> String {
    format!("{REPORT_RECORDS}/{tenant}/{digest}")
}

/// Parses a key made by [`report_record`].
pub fn parse_report_record(key: &str) -> Option<(Tenant, Digest)> {
    let tenant = key.split('/').nth(1)?.parse().ok()?;
    let digest = key.rsplit_once('/')?.1.parse().ok()?;
    (report_record(&tenant, &digest) == key).then_some((tenant, digest))
}

/// Returns the key of the findings from one attempt to scan a segment.
///
/// The key includes the lease ID. A worker that lost its lease therefore cannot overwrite the findings of the next
/// attempt.
pub fn findings(
    ruleset: &RulesetKey,
    version: RulesetVersion,
    corpus: &CorpusKey,
    segment: SegmentOrdinal,
    lease: LeaseId,
) -> String {
    format!("{}.parquet", attempt(ruleset, version, corpus, segment, lease))
}

/// Returns the key for a scan attempt's rule failures: which rules failed on which files. The object exists only if a
/// rule failed.
pub fn rule_failures(
    ruleset: &RulesetKey,
    version: RulesetVersion,
    corpus: &CorpusKey,
    segment: SegmentOrdinal,
    lease: LeaseId,
) -> String {
    format!("{}.unanswered.jsonl", attempt(ruleset, version, corpus, segment, lease))
}

/// Returns the key for the dataset values that a scan attempt's rules saw. The object exists only if some value is not
/// the default.
pub fn dataset_values(
    ruleset: &RulesetKey,
    version: RulesetVersion,
    corpus: &CorpusKey,
    segment: SegmentOrdinal,
    lease: LeaseId,
) -> String {
    format!("{}.values", attempt(ruleset, version, corpus, segment, lease))
}

/// The kinds of object that an attempt writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttemptOutput {
    Findings,
    RuleFailures,
    DatasetValues,
}

/// The parsed key of an attempt's output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attempt {
    pub ruleset: RulesetKey,
    pub version: RulesetVersion,
    pub corpus: CorpusKey,
    pub segment: SegmentOrdinal,
    pub lease: LeaseId,
    pub output: AttemptOutput,
}

impl Attempt {
    /// Parses the key of a scan attempt's output. Returns `None` for any other key.
    pub fn parse(key: &str) -> Option<Self> {
        let ["findings", tenant, ruleset, version, corpus, name] = *key.split('/').collect::<Vec<_>>() else {
            return None;
        };
        let (name, output) = match name.split_once('.')? {
            (name, "parquet") => (name, AttemptOutput::Findings),
            (name, "unanswered.jsonl") => (name, AttemptOutput::RuleFailures),
            (name, "values") => (name, AttemptOutput::DatasetValues),
            _ => return None,
        };
        let (segment, lease) = name.split_once('-')?;
        let tenant: Tenant = tenant.parse().ok()?;
        Some(Self {
            ruleset: RulesetKey { tenant: tenant.clone(), name: ruleset.parse().ok()? },
            version: RulesetVersion(version.strip_prefix('v')?.parse().ok()?),
            corpus: CorpusKey { tenant, name: corpus.parse().ok()? },
            segment: SegmentOrdinal(segment.parse().ok()?),
            lease: lease.parse().ok()?,
            output,
        })
    }
}

/// Returns the manifest digest in a key made by [`manifest`], [`hashes`] or [`ctimes`].
pub fn parse_manifest(key: &str) -> Option<Digest> {
    let digest = key.rsplit_once('/')?.1.parse().ok()?;
    (manifest(&digest) == key || hashes(&digest) == key || ctimes(&digest) == key).then_some(digest)
}

/// Returns the key prefix under which scan attempts store their output. There is one prefix per ruleset version and
/// corpus.
pub fn attempts(ruleset: &RulesetKey, version: RulesetVersion, corpus: &CorpusKey) -> String {
    assert_eq!(ruleset.tenant, corpus.tenant, "a ruleset and its corpus must have the same tenant");
    format!("{}/v{version}/{}", attempt_versions(ruleset), corpus.name)
}

/// Returns the key prefix that has a directory `v<version>` for each version of a ruleset with stored scan output.
pub fn attempt_versions(RulesetKey { tenant, name }: &RulesetKey) -> String {
    format!("findings/{tenant}/{name}")
}

fn attempt(
    ruleset: &RulesetKey,
    version: RulesetVersion,
    corpus: &CorpusKey,
    segment: SegmentOrdinal,
    lease: LeaseId,
) -> String {
    format!("{}/{segment}-{lease}", attempts(ruleset, version, corpus))
}

fn fanned_out(prefix: &str, digest: &Digest) -> String {
    let digest = digest.to_string();
    format!("{prefix}/{}/{digest}", &digest[..2])
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::Name;

    #[test]
    fn identities_belong_to_one_tenant() {
        let (tenant, digest) = ("blue".parse::<Tenant>().unwrap(), Digest::from_bytes([0xab; 32]));
        let key = identities(&tenant, &digest);
        assert_eq!(key, format!("identities/blue/ab/{digest}"));
        assert_eq!(parse_identities(&key), Some((tenant, digest)));
        assert_eq!(parse_manifest(&key), None);
        for other in [hashes(&digest), index(3, &digest), format!("identities/blue/cd/{digest}")] {
            assert_eq!(parse_identities(&other), None, "{other}");
        }
    }

    #[test]
    fn keys_match_the_documented_layout() {
        let digest = Digest::from_bytes([0xab; 32]);
        let hex = "ab".repeat(32);
        assert_eq!(manifest(&digest), format!("manifests/ab/{hex}"));
        assert_eq!(hashes(&digest), format!("hashes/ab/{hex}"));
        assert_eq!(ruleset(&digest), format!("rulesets/{hex}.json"));
        assert_eq!(access_ledger("c1", 42), "access/c1/00000000000000000042.json");

        assert_eq!(catalog(&digest), format!("catalogs/ab/{hex}"));
        assert_eq!(index(3, &digest), format!("index/3/ab/{hex}"));
        assert_eq!([catalog(&digest), manifest(&digest)].map(|key| parse_catalog(&key)), [Some(digest), None]);
        assert_eq!(parse_index(&index(3, &digest)), Some((3, digest)));
        assert_eq!(parse_index(&format!("index/03/ab/{hex}")), None);

        assert_eq!(parse_manifest(&manifest(&digest)), Some(digest));
        assert_eq!(parse_manifest(&hashes(&digest)), Some(digest));
        assert_eq!(parse_manifest(&ctimes(&digest)), Some(digest));
        assert_eq!(parse_manifest(&ruleset(&digest)), None);
        assert_eq!(parse_ruleset(&ruleset(&digest)), Some(digest));
        assert_eq!(parse_ruleset(&manifest(&digest)), None);

        let tenant: Tenant = "blue".parse().unwrap();
        let ruleset = RulesetKey { tenant: tenant.clone(), name: Name::new("web-shells").unwrap() };
        let corpus = CorpusKey { tenant, name: Name::new("usr.bin").unwrap() };
        assert_eq!(
            findings(&ruleset, RulesetVersion(7), &corpus, SegmentOrdinal(12), LeaseId { index: 345, slot: 6 }),
            "findings/blue/web-shells/v7/usr.bin/12-345-6.parquet"
        );
        let lease = LeaseId { index: 345, slot: 6 };
        let attempt = Attempt {
            ruleset: ruleset.clone(),
            version: RulesetVersion(7),
            corpus: corpus.clone(),
            segment: SegmentOrdinal(12),
            lease,
            output: AttemptOutput::Findings,
        };
        let key = findings(&ruleset, RulesetVersion(7), &corpus, SegmentOrdinal(12), lease);
        assert_eq!(Attempt::parse(&key).as_ref(), Some(&attempt));
        let key = rule_failures(&ruleset, RulesetVersion(7), &corpus, SegmentOrdinal(12), lease);
        assert_eq!(Attempt::parse(&key), Some(Attempt { output: AttemptOutput::RuleFailures, ..attempt.clone() }));
        let key = dataset_values(&ruleset, RulesetVersion(7), &corpus, SegmentOrdinal(12), lease);
        assert_eq!(key, "findings/blue/web-shells/v7/usr.bin/12-345-6.values");
        assert_eq!(Attempt::parse(&key), Some(Attempt { output: AttemptOutput::DatasetValues, ..attempt }));
        assert_eq!(Attempt::parse("findings/blue/web-shells/v7/usr.bin/12-345-6.txt"), None);
    }
}
