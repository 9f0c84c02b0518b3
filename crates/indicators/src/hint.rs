//! Interprets the names of columns, types, JSON keys and sections, and the values that mark a record.

use types::HashKind;

use crate::IndicatorRole;

/// Maximum length of a name.
const MAX_NAME_BYTES: usize = 64;

/// Words that name a value which looks like the hash of a file, but is not.
const DIGEST_WORDS: &[&str] = &[
    "authentihash",
    "cdhash",
    "cert",
    "certificate",
    "gimphash",
    "guid",
    "hassh",
    "impfuzzy",
    "imphash",
    "importhash",
    "ja3",
    "ja4",
    "jarm",
    "pehash",
    "requestid",
    "richhash",
    "richheader",
    "richpe",
    "serial",
    "sessionid",
    "ssdeep",
    "symhash",
    "telfhash",
    "thumbprint",
    "tlsh",
    "traceid",
    "uuid",
    "vhash",
    "x509",
];
/// Words that may accompany those.
const FILLER_WORDS: &[&str] = &[
    "client",
    "code",
    "digest",
    "es",
    "filehash",
    "fingerprint",
    "hash",
    "header",
    "is",
    "md5",
    "number",
    "pe",
    "s",
    "server",
    "sha1",
    "sha256",
    "signer",
    "signing",
    "ssl",
    "tls",
    "value",
];

/// The names of a column of types, best first. The first 3 are those of well-known exports.
pub(crate) const TYPE_NAMES: &[&str] =
    &["ioctype", "indicatortype", "type", "attributetype", "observabletype", "artifacttype", "datatype", "kind"];
/// The names of a column of values, best first. The first 5 are those of well-known exports.
pub(crate) const VALUE_NAMES: &[&str] = &[
    "iocvalue",
    "indicatorvalue",
    "value",
    "indicator",
    "ioc",
    "data",
    "attributevalue",
    "observablevalue",
    "observable",
    "artifact",
    "indicators",
    "iocs",
];
/// The names of columns that describe an indicator, best first. Times, scores and tags are left out, because a hash
/// list's rule is scanned again whenever its description changes.
pub(crate) const LABEL_NAMES: &[&str] = &[
    "signature",
    "malwareprintable",
    "malware",
    "family",
    "description",
    "comment",
    "title",
    "eventinfo",
    "filename",
    "name",
    "path",
    "file",
    "label",
    "note",
    "notes",
    "comments",
    "malwarefamily",
    "threat",
    "threatname",
    "detection",
    "context",
    "details",
];

/// The kind of value that a column or field name suggests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Hint {
    #[default]
    None,
    Hash,
    /// Digests of something other than a whole file.
    OtherDigest,
    /// Domains, addresses or URLs.
    Network,
    FileName,
    /// Indicators of a type that Dragnet does not search for.
    Unsupported,
    /// Descriptions.
    Context,
    /// The sources of a report.
    Reference,
    /// Record IDs and version numbers.
    Identifier,
}

impl Hint {
    pub(crate) fn of(name: &str) -> Self {
        let normal = normalize(name);
        let has = |parts: &[&str]| parts.iter().any(|part| normal.contains(part));
        match normal.strip_suffix('s').unwrap_or(&normal) {
            "" => Self::None,
            _ if consists_of_digest_words(name, &normal) => Self::OtherDigest,
            _ if has(&["md5", "sha1", "sha256", "hash", "checksum"]) => Self::Hash,
            "ip" | "ipv4" | "ipv6" | "ipdst" | "ipsrc" | "ipport" | "host" | "c2" | "url" | "uri" => Self::Network,
            "filename" | "filepath" | "filepathname" | "path" => Self::FileName,
            "comment" | "context" | "description" | "detail" | "detection" | "eventinfo" | "family" | "link"
            | "malware" | "malwareprintable" | "note" | "reporter" | "signature" | "text" | "title" => Self::Context,
            "permalink" | "reference" | "externalreference" | "source" => Self::Reference,
            "sigma" | "snort" | "suricata" | "zeek" | "btc" | "cve" | "vulnerability" | "urlpath" => Self::Unsupported,
            _ if has(&["mutex", "regkey", "registry", "useragent", "commandline", "namedpipe"]) => Self::Unsupported,
            _ if has(&["domain", "hostname", "fqdn", "ipaddr", "ipv4addr", "ipv6addr"]) => Self::Network,
            other if other.ends_with("id") || other.ends_with("version") => Self::Identifier,
            _ => Self::None,
        }
    }

    /// Returns whether the values under this name accompany an indicator, rather than being one.
    pub(crate) fn is_context(self) -> bool {
        matches!(self, Self::Context | Self::Reference)
    }

    /// Returns whether a hash under this name is incidental, as in a description or a mutex.
    pub(crate) fn excludes_hashes(self) -> bool {
        !matches!(self, Self::None | Self::Hash)
    }

    /// Returns whether the name is that of a kind of indicator.
    pub(crate) fn names_indicators(self) -> bool {
        matches!(self, Self::Hash | Self::OtherDigest | Self::Network | Self::FileName)
    }
}

/// Returns the letters and digits of a name in lower case, or an empty string if it is too long to be a name.
pub(crate) fn normalize(name: &str) -> String {
    let name = Some(name.trim()).filter(|name| name.len() <= MAX_NAME_BYTES).unwrap_or_default();
    name.chars().filter(|character| character.is_alphanumeric()).map(|it| it.to_ascii_lowercase()).collect()
}

/// Returns the strength of the hash that a name such as `sha256_hash` or `FileHash-MD5` refers to, or `None` if the
/// name says anything else. A name without an algorithm is the weakest.
pub(crate) fn hash_rank(name: &str) -> Option<usize> {
    const GENERIC: [&str; 6] = ["hashes", "hashvalue", "hash", "checksum", "digest", "sum"];
    let name = normalize(name);
    let name = name.strip_prefix("file").unwrap_or(&name);
    let generic = |word: &str| name.strip_prefix(word).or_else(|| name.strip_suffix(word));
    match GENERIC.into_iter().find_map(generic) {
        Some("") => Some(0),
        rest => HashKind::ALL.into_iter().find(|kind| kind.name() == rest.unwrap_or(name)).map(|kind| 1 + kind.index()),
    }
}

/// Returns the algorithm if `name` says nothing else.
pub(crate) fn algorithm(name: &str) -> Option<HashKind> {
    Some(HashKind::ALL[hash_rank(name)?.checked_sub(1)?])
}

/// Returns whether `name` is like `JA3 hash` or `CertificateThumbprint`. It must say nothing else, because skipping the
/// hash of a file is worse than searching for a thumbprint.
pub(crate) fn is_other_digest(name: &str) -> bool {
    consists_of_digest_words(name, &normalize(name))
}

fn consists_of_digest_words(name: &str, normal: &str) -> bool {
    let (mut rest, mut has_digest_word) = (normal, false);
    while !rest.is_empty() {
        let words = DIGEST_WORDS.iter().chain(FILLER_WORDS).filter(|word| word.as_bytes()[0] == rest.as_bytes()[0]);
        let Some(word) = words.filter(|word| rest.starts_with(**word)).max_by_key(|word| word.len()) else {
            return false;
        };
        // `PE hash` is the hash of a PE file.
        has_digest_word |= DIGEST_WORDS.contains(word) && (*word != "pehash" || !name.trim().contains(' '));
        rest = &rest[word.len()..];
    }
    has_digest_word
}

/// Returns whether a cell has no content, or only a placeholder.
pub(crate) fn is_blank(text: &str) -> bool {
    ["", "-", "n/a", "none", "null", "unknown"].iter().any(|blank| text.eq_ignore_ascii_case(blank))
}

/// Returns whether a value marks its record as allowed, whatever its column is called.
pub(crate) fn says_allowed(value: &str) -> bool {
    const WORDS: [&str; 6] = ["allow", "allowed", "allowlist", "allowlisted", "whitelist", "whitelisted"];
    WORDS.iter().any(|word| value.eq_ignore_ascii_case(word))
}

/// Returns whether the description of a value says that it is harmless in itself, as a service that malware uses is.
pub(crate) fn says_harmless(label: &str) -> bool {
    let label = label.to_ascii_lowercase();
    ["not malicious", "not inherently malicious", "non-malicious"].iter().any(|phrase| label.contains(phrase))
}

/// Returns the role that a field gives its record. `name` must be normalized.
pub(crate) fn role_of(name: &str, value: &str) -> Option<IndicatorRole> {
    let is_any = |words: &[&str]| words.contains(&normalize(value).as_str());
    match name {
        "toids" => is_any(&["0", "false", "no"]).then_some(IndicatorRole::Informational),
        "revoked" => is_any(&["1", "true", "yes"]).then_some(IndicatorRole::Revoked),
        "allowed" | "allowlisted" | "whitelisted" | "benign" | "falsepositive" => {
            is_any(&["1", "true", "yes"]).then_some(IndicatorRole::Allowed)
        }
        "action" | "verdict" | "disposition" | "classification" | "reputation" | "status" => {
            let is_benign = is_any(&["benign", "clean", "falsepositive", "knowngood", "safe", "trusted"]);
            (is_benign || says_allowed(value)).then_some(IndicatorRole::Allowed)
        }
        _ => None,
    }
}
