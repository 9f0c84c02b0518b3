//! The contents that an answer has skipped, and the remedy for each large item.

use corpus::display_key;
use protocol::v1;
use serde::Serialize;
use types::ArchiveProblem;
use utoipa::ToSchema;

/// The remedies for unsupported formats, by the name that a problem's description gives them.
const CONVERSIONS: [(&[&str], &str); 4] = [
    (&["VMDK", "qcow", "QED", "VDI", "Parallels"], "convert it with `qemu-img convert -O raw IMAGE disk.raw`"),
    (&["EWF"], "convert it with `ewfexport -u -f raw -t disk IMAGE`"),
    (
        &["ext2", "XFS", "Btrfs", "LVM", "exFAT", "file system"],
        "copy its files out with `guestfish --ro -a IMAGE -i tar-out / files.tar`",
    ),
    (&["random-looking"], "decrypt it with the tool that collected it"),
];

/// The stored files whose contents were not searched in full.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
pub struct SkippedEvidence {
    pub files: u64,
    /// Number of bytes that were skipped in those files.
    pub bytes: u64,
    /// Whether most of some host or collection was skipped. That makes a report's answer unknown, but does not change
    /// the verdict of a look-up or a search.
    pub decisive: bool,
    /// Up to 5 files with the most skipped bytes, in descending order.
    pub largest: Vec<SkippedEvidenceFile>,
}

/// A stored file whose contents were not searched in full. Its texts are escaped for display.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct SkippedEvidenceFile {
    pub corpus: String,
    pub path: String,
    /// Number of bytes that were skipped.
    pub bytes: u64,
    /// The reasons, such as `encrypted`.
    pub causes: Vec<String>,
    /// The affected members and their formats. It may be empty.
    pub detail: String,
    /// The action that makes the contents searchable, with commands in backticks.
    pub remedy: String,
}

impl From<v1::SkippedEvidence> for SkippedEvidence {
    fn from(v1::SkippedEvidence { files, bytes, is_decisive, largest }: v1::SkippedEvidence) -> Self {
        Self { files, bytes, decisive: is_decisive, largest: largest.into_iter().map(Into::into).collect() }
    }
}

impl From<v1::SkippedFile> for SkippedEvidenceFile {
    fn from(v1::SkippedFile { corpus, path, bytes, causes, detail }: v1::SkippedFile) -> Self {
        let remedies: Vec<_> = causes.iter().map(|cause| remedy(cause, &detail, &corpus)).collect();
        let detail = display_key(detail.as_bytes());
        Self { corpus, path: display_key(&path), bytes, causes, detail, remedy: remedies.join("; ") }
    }
}

/// Returns the action that removes a cause, given by its code. `detail` is the recorded error or the affected members.
pub(crate) fn remedy(cause: &str, detail: &str, corpus: &str) -> String {
    match cause {
        "encrypted" => "add its password to the workers' `--archive-passwords` file, or decrypt it".to_owned(),
        "unsupported" => {
            let conversion = CONVERSIONS.iter().find(|(names, _)| names.iter().any(|name| detail.contains(*name)));
            conversion.map_or("extract it with another tool, such as `7z x FILE`", |(_, text)| *text).to_owned()
        }
        "too_large" => limit_remedy(detail, corpus),
        "damaged" => "collect or upload it again".to_owned(),
        "unreadable" if detail == protocol::LOOKUP_FAILED => "make the dataset's servers reachable".to_owned(),
        "unreadable" => crate::unreadable::remedy(detail).to_owned(),
        "timed_out" => {
            "fix the rule that `dragnet receipt --exceptions` names, or raise the workers' `--file-timeout`; \
                        then run `dragnet hunt rescan RULESET --exceptions`"
                .to_owned()
        }
        _ => "see `dragnet receipt --exceptions` for the error".to_owned(),
    }
}

/// Returns the actions for the limits that `detail` names. If it names none, the stored file itself is too large.
fn limit_remedy(detail: &str, corpus: &str) -> String {
    let set = format!("run `dragnet corpus set {corpus}` with");
    let mut remedies = Vec::new();
    for problem in ArchiveProblem::ALL {
        if !detail.contains(&problem.to_string()) {
            continue;
        }
        remedies.push(match problem {
            ArchiveProblem::DepthLimit => format!("{set} a higher `--max-archive-depth`"),
            ArchiveProblem::MemberLimit => format!("{set} a higher `--max-archive-members`"),
            ArchiveProblem::TotalSizeLimit => format!("{set} a higher `--max-archive-size`"),
            ArchiveProblem::MemberSizeLimit => format!("{set} a higher `--max-file-size`, or `--scan-large-files`"),
            ArchiveProblem::MemoryLimit => {
                "raise the workers' `--memory-limit-mib`, or extract it with another tool".to_owned()
            }
            ArchiveProblem::FindingsLimit => "fix or disable the rule that matches most of its members".to_owned(),
            // A container's own bytes matter only once no limit hides its members. This problem comes last.
            ArchiveProblem::ContainerBytes if remedies.is_empty() => format!(
                "it was scanned member by member; to scan its own bytes too, {set} a higher `--max-file-size` (at most \
                 2 GB)"
            ),
            _ => continue,
        });
    }
    if remedies.is_empty() {
        return format!(
            "{set} a higher `--max-container-size` for a collection, or `--scan-large-files` for a plain file"
        );
    }
    remedies.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remedy_fits_the_cause() {
        for (cause, detail, expected) in [
            ("encrypted", "", "password"),
            ("unsupported", "web-disk1.vmdk: unsupported (VMDK)", "qemu-img convert"),
            ("unsupported", "unsupported (EWF)", "ewfexport"),
            ("unsupported", "unsupported (CHM)", "7z x"),
            ("too_large", "", "--max-container-size"),
        ] {
            assert!(remedy(cause, detail, "fleet").contains(expected), "{detail}");
        }
    }

    #[test]
    fn remedy_names_only_the_flags_that_lift_the_limit() {
        let container = "scanned only member by member (more than 1048576 bytes, so only its members are scanned)";
        let with_member = format!("a.log: member size limit (more than 1048576 bytes); {container}");
        for (detail, expected) in [
            ("", &["--max-container-size", "--scan-large-files"][..]),
            (container, &["--max-file-size"]),
            (with_member.as_str(), &["--max-file-size", "--scan-large-files"]),
            ("a.zip: depth limit; member limit", &["--max-archive-depth", "--max-archive-members"]),
            ("total size limit", &["--max-archive-size"]),
            ("a.xz: memory limit", &["--memory-limit-mib"]),
            ("findings limit", &[]),
        ] {
            let text = remedy("too_large", detail, "fleet");
            let flags: Vec<_> = text.split('`').filter(|part| part.starts_with("--")).collect();
            assert_eq!(flags, expected, "{detail}");
        }
        assert!(remedy("too_large", container, "fleet").starts_with("it was scanned member by member; "));
    }
}
