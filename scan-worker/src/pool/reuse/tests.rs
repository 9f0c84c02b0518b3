//! Tests which results are cached, and for which copies they hold. The tests act as the scanner.

use scanner::wire::{Hit, RuleFailure, Unpacked};
use types::{ArchiveProblem, ContentHashes, Exception, RulesetSource, Unopened};

use super::*;
use crate::pool::AnalyzedRules;

const SHA256: Digest = Digest::from_bytes([7; 32]);
const ORIGINAL: &str = "/a/x.dll";

/// Returns an empty cache for a rule `r`, which is unit 0.
fn reuse(condition: &str) -> Reuse {
    let text = format!("import \"time\" rule r {{ condition: {condition} }}");
    let artifact = rules::split(vec![RulesetSource { namespace: "n".to_owned(), text }]);
    let part = AnalyzedRules::new("r".to_owned(), None, artifact.digest(), rules::program(&artifact, None));
    Reuse {
        cache: Arc::default(),
        corpus: CorpusId(1),
        key: FingerprintKey::of(CorpusId(1)),
        scope: SHA256,
        pass_targets: Vec::new().into(),
        program: Program { parts: vec![Arc::new(part)], queries: Vec::new() },
        stored: BTreeMap::new(),
    }
}

fn probe(path: &str, owner: u32) -> Probe {
    let outputs = Outputs { all_hashes: HashPolicy::Never, list_members: HashPolicy::Never, index_percent: None };
    let context = FileContext { path: path.into(), owner: Some(owner), outputs };
    Probe { context, is_hashed: false, guesses: Vec::new() }
}

#[derive(Default)]
struct Scan {
    is_hashed: bool,
    has_run: bool,
    hits: Vec<Hit>,
    rule_failures: Vec<RuleFailure>,
    unpacked: Option<Box<Unpacked>>,
}

fn record(reuse: &Reuse, path: &str, scan: Scan) -> Vec<Mismatch> {
    let Scan { is_hashed, has_run, hits, rule_failures, unpacked } = scan;
    let (hashes, candidates) = (Some(ContentHashes::new(SHA256)), has_run.then_some(0).into_iter().collect());
    let cacheable = Some(Cacheable { fingerprint: reuse.key.fingerprint(b"x"), candidates });
    let (output, signature) = Default::default();
    let outcome = ScanOutcome::Scanned {
        size: 1,
        hashes,
        hits,
        rule_failures,
        unpacked,
        output,
        signature,
        cacheable,
        packed_programs: 0,
    };
    reuse.record(Probe { is_hashed, ..probe(path, 0) }, &outcome)
}

fn is_reused(reuse: &Reuse, path: &str, owner: u32) -> bool {
    let guesses = reuse.cache.locked().guess(reuse.corpus, reuse.scope, 1, path.as_bytes());
    guesses.iter().any(|guess| Matcher::new(&reuse.program, &probe(path, owner).context).accepts(guess))
}

fn hit(truncated: bool) -> Hit {
    let (tags, metadata, matches, member) = Default::default();
    Hit { part: 0, namespace: "n".to_owned(), rule: "r".to_owned(), tags, metadata, matches, truncated, member }
}

#[test]
fn result_holds_for_the_copies_that_no_unit_can_tell_apart() {
    let copies = [("/b/x.dll", 0), ("/c/y.exe", 0), ("/c/x.dll", 1)];
    for (condition, has_run, expected) in [
        ("filesize > 0", true, [true, true, true]),
        (r#"filetype == "EXE""#, true, [true, true, true]),
        (r#"filename != "z""#, true, [true, false, true]),
        (r#"owner != "z""#, true, [true, true, false]),
        (r#"filepath != "z""#, true, [false, false, false]),
        ("not known_good", true, [false, false, false]),
        ("time.now() > 0", true, [false, false, false]),
        ("filesize > 9 and time.now() > 0", false, [true, true, true]),
        (r#"filepath contains "/b/""#, false, [false, true, true]),
        (r#"filesize > 9 and filepath contains "x.dll""#, false, [true, true, true]),
        (r#"extension == ".exe""#, false, [true, false, true]),
        (r#"owner == "daemon""#, false, [true, true, false]),
    ] {
        let reuse = reuse(condition);
        record(&reuse, ORIGINAL, Scan { has_run, ..Scan::default() });
        assert_eq!(copies.map(|(path, owner)| is_reused(&reuse, path, owner)), expected, "{condition}");
    }
}

#[test]
fn first_scan_caches_a_plain_file_that_no_per_copy_unit_matches() {
    let first = || Scan { is_hashed: true, has_run: true, ..Scan::default() };
    let matched = || Scan { hits: vec![hit(false)], ..first() };
    let archive = Scan { unpacked: Some(Box::default()), ..first() };
    for (scan, expected) in [(first(), true), (matched(), false), (archive, false)] {
        let reuse = reuse("not known_good");
        record(&reuse, ORIGINAL, scan);
        assert_eq!(is_reused(&reuse, "/b/x.dll", 0), expected);
        assert!(record(&reuse, "/c/x.dll", matched()).is_empty(), "a per-copy unit may differ");
    }
}

#[test]
fn name_that_can_change_the_members_needs_its_own_scan() {
    let (plain, archive) = (reuse("false"), reuse("false"));
    record(&plain, ORIGINAL, Scan::default());
    assert_eq!(["/x.br", "/x.7z.002", "/y"].map(|path| is_reused(&plain, path, 0)), [false, false, true]);
    record(&archive, "/a/x.gz", Scan { unpacked: Some(Box::default()), ..Scan::default() });
    assert_eq!(["/b/y.gz", "/b/x.gz"].map(|path| is_reused(&archive, path, 0)), [false, true]);
}

#[test]
fn incomplete_results_are_not_cached() {
    let (rule, reason) = Default::default();
    let failure = RuleFailure { part: 0, unit: SHA256, rule, reason, exception: Exception::TimedOut };
    let mut locked = Box::<Unpacked>::default();
    locked.report.add(Unopened { problem: ArchiveProblem::Encrypted, member: Vec::new(), detail: String::new() });
    for (scan, expected) in [
        (Scan { hits: vec![hit(false)], ..Scan::default() }, true),
        (Scan { hits: vec![hit(true)], ..Scan::default() }, false),
        (Scan { rule_failures: vec![failure], ..Scan::default() }, false),
        (Scan { unpacked: Some(locked), ..Scan::default() }, false),
    ] {
        let reuse = reuse("true");
        record(&reuse, ORIGINAL, scan);
        assert_eq!(is_reused(&reuse, "/b/x.dll", 0), expected);
    }
}

#[test]
fn fingerprint_is_kept_even_if_the_result_is_not() {
    let reuse = reuse("true");
    let fingerprint = || reuse.cache.locked().fingerprint(Key { corpus: reuse.corpus, size: 1, sha256: SHA256 });
    assert_eq!(fingerprint(), None);
    record(&reuse, ORIGINAL, Scan { hits: vec![hit(true)], ..Scan::default() });
    assert!(!is_reused(&reuse, "/b/x.dll", 0));
    assert_eq!(fingerprint(), Some(reuse.key.fingerprint(b"x")));
}

#[test]
fn scan_that_contradicts_the_cache_names_the_rule() {
    let reuse = reuse("true");
    record(&reuse, ORIGINAL, Scan::default());
    assert!(record(&reuse, "/b/x.dll", Scan::default()).is_empty());
    let mismatches = record(&reuse, "/c/x.dll", Scan { hits: vec![hit(false)], ..Scan::default() });
    let part = &reuse.program.parts[0];
    let unit = part.units.snapshot().get(0).digest;
    assert_eq!(mismatches, [Mismatch { part: 0, unit, rule: "r".to_owned() }]);
    part.units.disable_prefilter(&[unit].into());
    assert!(!reuse.is_trusted());
}
