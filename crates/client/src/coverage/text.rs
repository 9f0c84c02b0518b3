//! Describes gaps, and the actions that close them.

use types::HashKind;

use super::GapKind;
use crate::{
    findings::incomplete::changing_files,
    text::{count, plural},
};

/// Describes `number` affected files in `corpora`, as in `2 archives not fully opened in corpus mail`.
pub(super) fn describe(kind: GapKind, number: u64, hash: Option<HashKind>, corpora: &[&str]) -> String {
    let files = if number == 0 { "some files".to_owned() } else { plural(number, "file") };
    let either = |one: &str, many: &str| format!("{} {}", count(number), if number == 1 { one } else { many });
    let without_hash = |files: &str| match hash {
        Some(hash) => format!("no {hash} for {}", either("file or member", "files or members")),
        None => format!("no hashes for {files}"),
    };
    let cause = match kind {
        // A file can lack both a hash and its list of members, so the two gaps need different words.
        GapKind::DeletedFiles if hash.is_some() => {
            format!("{} excluded, deleted or changed earlier", without_hash(&files))
        }
        GapKind::Unspecified => format!("{files} not covered"),
        GapKind::Suspended => "unapproved location".to_owned(),
        GapKind::ListingFailed => "listing failed".to_owned(),
        GapKind::Unlisted => "listing not finished".to_owned(),
        GapKind::UnreadableEntries => either("unreadable directory or file", "unreadable directories or files"),
        GapKind::QueuedEvents => format!("{} not stored yet", plural(number, "changed file")),
        GapKind::NotSearched | GapKind::DeletedCorpus => format!("{files} not searched"),
        GapKind::PartlyRead => format!("{files} not fully read"),
        GapKind::UnreadableFiles => format!("{} not fully hashed", plural(number, "unreadable file")),
        GapKind::NotHashed => format!("{} yet", without_hash(&files)),
        GapKind::HashNotStored => without_hash(&files),
        GapKind::NotUnpacked => format!("{} not opened yet", plural(number, "possible archive")),
        GapKind::Unfinished => format!("{files} not searched yet"),
        GapKind::Pending => format!("{files} not searched for text yet"),
        GapKind::LaterFiles => format!("{files} not searched for text since the search ended"),
        GapKind::Held => format!("{files} held by the read budget"),
        GapKind::Unscanned => format!("{files} not fully searched for text"),
        GapKind::RuleFailed => format!("a rule failed on {files}"),
        GapKind::RuleDisabled => "a rule is disabled".to_owned(),
        GapKind::DeletedContents => {
            format!("{} not searched for text", plural(number, "excluded, deleted or changed file"))
        }
        GapKind::UnopenedHosts => format!("{} not searched", plural(number, "collected file")),
        GapKind::ContainerBytes => format!("{} searched only member by member", plural(number, "large container")),
        GapKind::ChangingFiles => changing_files(number),
        GapKind::IncompleteArchives => format!("{} not fully opened", plural(number, "archive")),
        GapKind::UnopenedArchives | GapKind::ArchivesOff => {
            format!("{} not opened", plural(number, "possible archive"))
        }
        GapKind::TooLarge => format!("{files} above the size limit"),
        GapKind::ScanFailed => format!("{files} timed out or crashed before being fully hashed"),
        GapKind::DeletedFiles => format!("{files} excluded, deleted or changed before being fully hashed"),
        GapKind::LostRecords => format!("lost records of {}", plural(number, "excluded, deleted or changed file")),
        GapKind::Excluded => format!("{files} excluded by patterns"),
        GapKind::Symlinks => format!("{} not followed", plural(number, "symbolic link")),
        GapKind::SpecialFiles => format!("{} skipped", plural(number, "special file")),
        GapKind::Vanished => format!("{} vanished during the last listing", either("entry", "entries")),
        GapKind::Empty => "no files".to_owned(),
    };
    let state = if kind == GapKind::DeletedCorpus { "deleted " } else { "" };
    match corpora {
        [] => cause,
        [corpus] => format!("{cause} in {state}corpus {corpus}"),
        _ => format!("{cause} in {} {state}corpora", count(corpora.len() as u64)),
    }
}

/// Returns the action that closes a gap in `corpus`, if there is one. `REPORT` stands for the name of a report.
pub(super) fn action(kind: GapKind, corpus: &str) -> Option<String> {
    let (show, set) = (format!("`dragnet corpus show {corpus}`"), format!("dragnet corpus set {corpus}"));
    let exceptions = format!("`dragnet receipt --exceptions --corpus {corpus}`");
    Some(match kind {
        GapKind::Unspecified => "upgrade `dragnet` to the cluster's release for details".to_owned(),
        GapKind::Suspended => {
            format!("ask a curator to run `dragnet approval add` for the location that {show} prints")
        }
        GapKind::ListingFailed => format!("fix the error, and try again once {show} reports none"),
        GapKind::Unlisted => format!("try again once {show} reports a listing"),
        GapKind::UnreadableEntries => {
            format!(
                "let the workers read every directory and file, or add `--exclude 'DIRECTORY/**'` to the corpus's \
                 patterns with `{set}`; try again once {show} counts none"
            )
        }
        GapKind::QueuedEvents => format!("try again once {show} reports no queued events"),
        GapKind::NotSearched => {
            "fix the error and try again; `dragnet cluster storage` lists damaged objects and their repairs".to_owned()
        }
        GapKind::PartlyRead => {
            format!(
                "try again, after the next listing if files are gone; fix those that are still not fully read, or \
                 exclude them with `{set} --exclude PATTERN`"
            )
        }
        GapKind::UnreadableFiles => {
            format!("fix the files that {exceptions} lists, and run `dragnet hunt rescan RULESET --exceptions`")
        }
        GapKind::NotHashed | GapKind::NotUnpacked => {
            format!(
                "try again once the workers have read these files, which must be readable; if the count stays, run \
                 `{set} --all-hashes`, after raising the workers' `--file-timeout` if hashing times out"
            )
        }
        GapKind::HashNotStored => format!("run `{set} --all-hashes`, or look up the SHA-256"),
        GapKind::Unfinished => {
            "request the remaining pages, or run `dragnet lookup` or `dragnet search` without a limit".to_owned()
        }
        GapKind::IncompleteArchives | GapKind::ScanFailed => format!("see {exceptions} for the reasons"),
        GapKind::Pending => "wait, and run `dragnet report show REPORT`".to_owned(),
        GapKind::LaterFiles => "run `dragnet report refresh REPORT`".to_owned(),
        GapKind::Held => "ask a curator to run `dragnet rules approve REPORT`".to_owned(),
        GapKind::Unscanned | GapKind::RuleFailed => {
            "fix the files that `dragnet receipt REPORT --exceptions` lists, and run `dragnet report refresh REPORT`"
                .to_owned()
        }
        GapKind::RuleDisabled => "enable the rule, and run `dragnet report refresh REPORT`".to_owned(),
        GapKind::ChangingFiles => "try again in 5 minutes, or sooner if the files have stopped changing".to_owned(),
        GapKind::ArchivesOff => format!("run `{set} --archives`"),
        GapKind::TooLarge => {
            format!("run `{set} --scan-large-files`, or raise `--max-file-size` or `--max-container-size`")
        }
        GapKind::UnopenedHosts => {
            "apply the remedy of each skipped file, or exclude it, and run `dragnet report refresh \
                                   REPORT`; to ignore deleted files, add the report under another title"
                .to_owned()
        }
        GapKind::Excluded => format!("run `{set} --no-include --no-exclude`"),
        GapKind::Empty => format!("check that the location in {show} is right, and that its volume is mounted"),
        GapKind::DeletedCorpus => {
            "add the corpus again to search it; `dragnet corpus list` shows how long its results are kept".to_owned()
        }
        GapKind::UnopenedArchives
        | GapKind::DeletedFiles
        | GapKind::DeletedContents
        | GapKind::ContainerBytes
        | GapKind::LostRecords
        | GapKind::Symlinks
        | GapKind::SpecialFiles
        | GapKind::Vanished => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unopened_hosts_are_counted_in_collected_files() {
        let text = describe(GapKind::UnopenedHosts, 1, None, &["fleet"]);
        assert_eq!(text, "1 collected file not searched in corpus fleet");
    }
}
