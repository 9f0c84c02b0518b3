//! Generates the rules of the query that keeps the cluster busy during the failover.

use std::{fmt::Write as _, fs, path::Path};

use anyhow::{Context as _, Result};

/// The name of the query.
pub(super) const NAME: &str = "program-survey";
/// Number of generated private rules: enough for the query to take a while, and few enough to read.
const RULES: usize = 48;

/// System call names. Each rule looks for two of them in one file.
const SYSCALLS: [&str; 12] = [
    "ptrace",
    "memfd_create",
    "setns",
    "unshare",
    "pivot_root",
    "init_module",
    "finit_module",
    "kexec_load",
    "process_vm_writev",
    "userfaultfd",
    "keyctl",
    "perf_event_open",
];

/// A rule that reports the private ones, so that a program such as `strace` has one match instead of dozens.
const SUMMARY_RULE: &str = "
rule sensitive_system_calls
{
    meta:
        severity = \"info\"
        description = \"a program that names two system calls which rootkits and container escapes use\"
    condition:
        any of (calls_*)
}
";

pub(super) const UNPACKAGED_RULE_NAME: &str = "unpackaged_program";
/// A rule that matches programs that belong to no package. It needs only the package dataset and the first 4 bytes of a
/// file.
///
/// The rule skips archive members, such as the objects in a static library. Packages list only the archive, so every
/// member would look unpackaged.
const UNPACKAGED_RULE: &str = "
rule unpackaged_program
{
    meta:
        severity = \"low\"
        description = \"a program that is not an unmodified file of any package\"
    condition:
        uint32be(0) == 0x7f454c46 and not known_good and not filepath contains \"!/\"
}
";

/// Writes the rules to a file in `dir`. Includes the rule for unpackaged programs only if `has_dataset` is true.
/// Without the package dataset, that rule would match every program.
pub(super) fn write(dir: &Path, has_dataset: bool) -> Result<()> {
    fs::create_dir_all(dir).with_context(|| format!("failed to create {}", dir.display()))?;
    let path = dir.join("survey.yar");
    fs::write(&path, text(has_dataset)).with_context(|| format!("failed to write {}", path.display()))
}

fn text(has_dataset: bool) -> String {
    let pairs = (0..SYSCALLS.len()).flat_map(|a| (a + 1..SYSCALLS.len()).map(move |b| (SYSCALLS[a], SYSCALLS[b])));
    let mut text = String::from("// Written by `dragnet up --demo`: pairs of system calls named in one program.\n");
    for (number, (first, second)) in pairs.take(RULES).enumerate() {
        let _ = write!(
            text,
            "\nprivate rule calls_{number:02}_{first}_and_{second}\n{{\n    strings:\n        \
             $first = \"{first}\" fullword\n        $second = \"{second}\" fullword\n        $near = \
             /{first}[a-z0-9_ \\x00]{{1,40}}{second}/\n    condition:\n        uint32be(0) == 0x7f454c46 and ($near or \
             ($first and $second))\n}}\n"
        );
    }
    text.push_str(SUMMARY_RULE);
    if has_dataset {
        text.push_str(UNPACKAGED_RULE);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_generated_rules_compile() {
        for has_dataset in [true, false] {
            let dir = tempfile::tempdir().unwrap();
            write(dir.path(), has_dataset).unwrap();
            let sources = rules::load(dir.path()).unwrap();
            let problems =
                engine::check(&sources).unwrap_or_else(|problems| panic!("{}", rules::render(&problems, false)));
            assert!(problems.is_empty(), "{}", rules::render(&problems, false));
            let artifact = rules::split(sources.into_iter().map(rules::LoadedSource::into_source).collect());
            assert_eq!(artifact.units.len(), RULES + 1 + usize::from(has_dataset));
        }
    }
}
