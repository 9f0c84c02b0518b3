//! Formats findings as NDJSON that is compatible with `yr`, the YARA-X command-line tool.
//!
//! The format is that of `yr scan --output-format ndjson` with
//! `--print-namespace --print-meta --print-tags --print-strings`. Each file is one line with `path` and `rules`. Each
//! rule has `identifier`, `namespace`, `meta`, `tags` and `strings`. Each match has `identifier`, `offset` and `match`,
//! plus `xor_key` and `plaintext` for `xor` patterns. Dragnet's additional fields are printed after the fields of `yr`.
//!
//! Each archive member has a line of its own, which describes the stored file and adds a `member` object.
//!
//! Tests compare the output with that of YARA-X in `dragnet/testdata/yr`.

use serde::Serialize;
use serde_json::Value;
use types::{Digest, Severity, Timestamp, lifecycle::EndReason};

use crate::{Enrichment, Finding, Lifecycle, LookupResult, Match};

/// Maximum number of bytes printed per match, which is the default of `yr --print-strings`.
const MAX_PRINTED_BYTES: usize = 120;

#[derive(Serialize)]
struct FileLine<'a, T> {
    path: &'a str,
    rules: Vec<Rule<'a, T>>,
    #[serde(flatten)]
    attributes: Option<FileAttributes<'a>>,
}

#[derive(Serialize)]
struct FileAttributes<'a> {
    /// The path's bytes in hex. Present only if the path is not valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    path_hex: Option<String>,
    sha256: String,
    size: u64,
    tenant: &'a str,
    corpus: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    host: Option<&'a str>,
    segment: u32,
    file: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    member: Option<MemberJson<'a>>,
}

#[derive(Serialize)]
struct MemberJson<'a> {
    path: &'a [String],
    size: u64,
    sha256: Digest,
}

#[derive(Serialize)]
struct Rule<'a, T> {
    identifier: &'a str,
    namespace: &'a str,
    meta: Value,
    tags: &'a [String],
    strings: Vec<Pattern<'a>>,
    // Dragnet's additional fields.
    ruleset: &'a str,
    version: u32,
    found_in: u32,
    /// The time at which the finding was first seen, as RFC 3339 in UTC with milliseconds.
    first_found: Option<String>,
    first_found_ms: Option<u64>,
    severity: Option<String>,
    severity_level: Option<Severity>,
    unit: String,
    engine: &'a str,
    engine_version: &'a str,
    /// Whether `strings` omits some matches.
    strings_truncated: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    enrichment: Vec<EnrichmentJson<'a>>,
    #[serde(flatten)]
    extra: T,
    /// Absent for a local scan, which has no tenant.
    #[serde(flatten)]
    lifecycle: Option<LifecycleJson>,
}

#[derive(Serialize)]
struct LifecycleJson {
    #[serde(flatten)]
    lifecycle: Lifecycle,
    gone_reason: Option<EndReason>,
}

/// The result of a lookup in one dataset. `reason` is set if the dataset was unavailable. During a migration between
/// two sources, `source` names the one that answered.
#[derive(Serialize)]
struct EnrichmentJson<'a> {
    dataset: &'a str,
    version: Option<&'a str>,
    state: &'static str,
    value: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
    #[serde(skip_serializing_if = "str::is_empty")]
    source: &'a str,
}

#[derive(Serialize)]
struct Pattern<'a> {
    identifier: &'a str,
    offset: u64,
    r#match: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    xor_key: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    plaintext: Option<String>,
    // Dragnet's additional field.
    length: u64,
}

/// Formats all findings of one file or archive member as one line, without a trailing newline. File attributes and the
/// member come from the first finding.
///
/// `path` is printed verbatim, so that it can be used to open the file. If a path is not UTF-8, pass a readable form in
/// `path` and the bytes in `path_hex`. (`yr` panics on such a path.)
///
/// As in `yr`, matched bytes use Rust's ASCII escapes (`\n`, `\"`, `\xff`), and a match longer than 120 bytes ends with
/// ` ... N more bytes`.
pub fn line(path: &str, path_hex: Option<String>, findings: &[&Finding]) -> String {
    line_with(path, path_hex, findings, |_| ())
}

/// Formats a line like [`line()`], with additional fields in each rule. `extra` returns those fields as a struct.
pub fn line_with<T: Serialize>(
    path: &str,
    path_hex: Option<String>,
    findings: &[&Finding],
    extra: impl Fn(&Finding) -> T,
) -> String {
    let attributes = findings.first().map(|finding| FileAttributes {
        path_hex,
        sha256: finding.sha256.to_string(),
        size: finding.size,
        tenant: &finding.tenant,
        corpus: &finding.corpus,
        host: finding.host.as_deref(),
        segment: finding.segment,
        file: finding.file,
        member: finding.member.as_ref().map(|it| MemberJson { path: &it.path, size: it.size, sha256: it.sha256 }),
    });
    let rules = findings.iter().map(|finding| rule(finding, extra(finding))).collect();
    let line = FileLine { path, rules, attributes };
    serde_json::to_string(&line).expect("all JSON keys in a line are strings")
}

/// Formats a finding's matches as the JSON array in the `strings` field.
pub fn strings(finding: &Finding) -> String {
    let strings: Vec<_> = finding.matches.iter().map(pattern).collect();
    serde_json::to_string(&strings).expect("all JSON keys in a match are strings")
}

fn rule<T>(finding: &Finding, extra: T) -> Rule<'_, T> {
    Rule {
        identifier: &finding.rule,
        namespace: &finding.namespace,
        // `encode` rejects invalid metadata, but a finding constructed directly may contain anything.
        meta: serde_json::from_str(&finding.metadata).unwrap_or_else(|_| Value::from(finding.metadata.as_str())),
        tags: &finding.tags,
        strings: finding.matches.iter().map(pattern).collect(),
        ruleset: &finding.ruleset,
        version: finding.version,
        found_in: finding.found_in,
        first_found: finding.first_found.and_then(rfc3339),
        first_found_ms: finding.first_found.map(|time| time.0),
        severity: crate::severity(finding),
        severity_level: crate::severity_level(finding),
        unit: finding.unit.to_string(),
        engine: &finding.engine,
        engine_version: &finding.engine_version,
        strings_truncated: finding.matches_truncated,
        enrichment: finding.enrichment.iter().map(enrichment_json).collect(),
        extra,
        lifecycle: (!finding.tenant.is_empty())
            .then(|| LifecycleJson { lifecycle: finding.lifecycle_or_opened(), gone_reason: finding.gone_reason }),
    }
}

fn rfc3339(time: Timestamp) -> Option<String> {
    Some(format!("{:.3}", jiff::Timestamp::from_millisecond(time.0.try_into().ok()?).ok()?))
}

fn enrichment_json(enrichment: &Enrichment) -> EnrichmentJson<'_> {
    let reason = match &enrichment.result {
        LookupResult::Unavailable(reason) => Some(reason.as_str()),
        LookupResult::Found(_) | LookupResult::Missing => None,
    };
    EnrichmentJson {
        dataset: &enrichment.dataset,
        version: Some(enrichment.version.as_str()).filter(|version| !version.is_empty()),
        state: enrichment.result.state(),
        value: enrichment.json(),
        reason,
        source: &enrichment.source,
    }
}

fn pattern(found: &Match) -> Pattern<'_> {
    let printed = &found.data[..found.data.len().min(MAX_PRINTED_BYTES)];
    let mut text = printed.escape_ascii().to_string();
    let omitted = found.length.saturating_sub(printed.len() as u64);
    if omitted > 0 {
        text.push_str(&format!(" ... {omitted} more bytes"));
    }
    let plaintext = found.xor_key.map(|key| {
        let plain: Vec<u8> = printed.iter().map(|byte| byte ^ key).collect();
        plain.escape_ascii().to_string()
    });
    let Match { pattern, offset, length, data: _, xor_key } = found;
    Pattern { identifier: pattern, offset: *offset, r#match: text, xor_key: *xor_key, plaintext, length: *length }
}
