//! Summarizes free text by the known phrases in it.

/// Number of bytes that are searched at each end of a text. The operation comes first, and the root cause last.
const SEARCHED_BYTES: usize = 1024;
const MAX_PHRASES: usize = 8;

/// Operations and causes that help with a diagnosis, in lower case.
#[rustfmt::skip]
const PHRASES: &[&str] = &[
    // Operations
    "failed to access", "failed to bind", "failed to compile", "failed to connect", "failed to create",
    "failed to decode", "failed to decrypt", "failed to delete", "failed to download", "failed to fetch",
    "failed to list", "failed to load", "failed to open", "failed to parse", "failed to read", "failed to send",
    "failed to start", "failed to write",
    // Objects
    "backup", "certificate", "credentials", "dataset", "keyring", "manifest", "marker", "object storage", "proxy",
    "sandbox", "snapshot",
    // The operating system
    "address already in use", "broken pipe", "cannot allocate memory", "disk quota exceeded", "file exists",
    "input/output error", "is a directory", "no space left", "no such file", "not a directory",
    "operation not permitted", "out of memory", "permission denied", "read-only file system", "sigabrt", "sigbus",
    "sigkill", "sigsegv", "sigsys", "stale file handle", "too many open files",
    // The network
    "connection closed", "connection refused", "connection reset", "deadline", "dns error", "handshake",
    "network is unreachable", "no route to host", "timed out", "timeout", "transport error", "unknownissuer",
    // HTTP and object storage
    "accessdenied", "bad gateway", "bad request", "expiredtoken", "forbidden", "internal server error",
    "invalidaccesskeyid", "nosuchbucket", "nosuchkey", "not found", "precondition", "signaturedoesnotmatch", "slowdown",
    "too many requests", "unauthorized", "unavailable",
    // Dragnet
    "cancelled", "checksum", "corrupt", "crashed", "did not respond", "does not exist", "expired", "invalid", "missing",
    "no leader", "no progress", "not the leader", "panicked", "quorum", "rejected", "revoked", "syntax error",
    "too large", "undefined identifier", "unreachable", "unsupported",
    // Stalled work
    "busy with other scans", "does not answer", "has not advanced", "has the job", "last live slot", "no answer",
    "no worker has started", "no worker is connected", "stopped advancing", "the listing", "the look-up", "the scan of",
    "without a result",
];

/// Replaces free text by `[withheld]`, or by `[withheld: PHRASE, ..]` with the known phrases in the order of the text.
pub fn text(text: &str) -> String {
    let (head, rest) = text.as_bytes().split_at(text.len().min(SEARCHED_BYTES));
    let tail = &rest[rest.len().saturating_sub(SEARCHED_BYTES)..];
    let searched = String::from_utf8_lossy(&[head, tail].concat()).to_ascii_lowercase();
    let mut found: Vec<_> = PHRASES.iter().filter_map(|phrase| Some((searched.find(phrase)?, *phrase))).collect();
    if found.is_empty() {
        return "[withheld]".to_owned();
    }
    found.sort_unstable();
    let phrases: Vec<_> = found.into_iter().take(MAX_PHRASES).map(|(_, phrase)| phrase).collect();
    format!("[withheld: {}]", phrases.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_of_a_stall_has_the_work_and_its_situation() {
        let stall = "the scan of corpus a has not advanced for 1 minute: no worker is connected";
        assert_eq!(text(stall), "[withheld: the scan of, has not advanced, no worker is connected]");
    }

    #[test]
    fn summary_has_the_operation_and_the_cause_and_nothing_else() {
        let error = format!("failed to read https://u:p@h/{}: Connection refused (os error 111)", "é".repeat(5000));
        assert_eq!(text(&error), "[withheld: failed to read, connection refused]");
        assert_eq!(text("rule a { condition: true }"), "[withheld]");
    }
}
