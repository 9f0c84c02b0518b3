//! The version of the installed `yara`, and the known differences between its releases.

use std::{
    ops::Range,
    process::{Command, Output},
    sync::LazyLock,
};

use crate::cluster::stdout;

type Version = [u32; 3];

/// The first release whose output has not been checked. It and later ones may have new wording and fields.
const UNCHECKED: Version = [4, 5, 9];
const END: Version = [u32::MAX; 3];

/// The first release that skips links to paths that start with `..`, as `dragnet yara` does.
pub(super) const SKIPS_PARENT_LINKS: Version = [4, 5, 0];

/// A part of the output that is left out of a comparison.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ignore {
    /// The lines about single matches, which start with an offset.
    Matches,
    /// Everything between the first and the last word of a line, which are the rule and the file.
    Fields,
    Stdout,
    Stderr,
}

struct Difference {
    versions: Range<Version>,
    /// The options that show the difference. It always applies if there are none.
    options: &'static [&'static str],
    ignore: Ignore,
}

/// The known differences from 4.5.5, which `dragnet yara` follows. `docs/reference/yara-compatibility.md` has them too.
const DIFFERENCES: &[Difference] = &[
    // A fast scan still finds every match of the patterns in a set, such as `any of them`.
    Difference { versions: [4, 4, 0]..[4, 5, 5], options: &["-wfs"], ignore: Ignore::Matches },
    // `-w` also hides the messages about files that are too large.
    Difference { versions: [4, 5, 8]..END, options: &["-z", "--skip-larger=6"], ignore: Ignore::Stderr },
    // Of later releases, only the exit code and the rules that match each file are compared.
    Difference { versions: UNCHECKED..END, options: &[], ignore: Ignore::Stderr },
    Difference { versions: UNCHECKED..END, options: &[], ignore: Ignore::Matches },
    Difference { versions: UNCHECKED..END, options: &[], ignore: Ignore::Fields },
    Difference { versions: UNCHECKED..END, options: &["-S"], ignore: Ignore::Stdout },
];

pub(super) static VERSION: LazyLock<Version> = LazyLock::new(|| {
    let output = Command::new("yara").arg("--version").output();
    let text = stdout(&output.expect("`make setup` installs yara, which this test compares with"));
    let mut numbers = text.split(|letter: char| !letter.is_ascii_digit()).filter_map(|digits| digits.parse().ok());
    [(); 3].map(|()| numbers.next().unwrap_or_else(|| panic!("`yara --version` printed {text:?}")))
});

/// Returns whether tests may rely on the wording of the installed release.
pub(super) fn has_known_wording() -> bool {
    *VERSION < UNCHECKED
}

/// The parts of a command's result in which both programs must agree.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Comparable {
    code: Option<i32>,
    pub(super) stdout: Vec<String>,
    pub(super) stderr: Vec<String>,
}

impl Comparable {
    /// Splits the `output` of a run with `args` into lines, without the known differences.
    pub(super) fn new(args: &[&str], output: &Output) -> Self {
        let lines = |text: &[u8]| -> Vec<String> {
            text.split(|byte| *byte == b'\n').map(|line| line.escape_ascii().to_string()).collect()
        };
        let (mut stdout, mut stderr) = (lines(&output.stdout), lines(&output.stderr));
        // The details of a syntax error depend on the version of Bison.
        for line in &mut stderr {
            line.truncate(line.find("syntax error").unwrap_or(line.len()));
        }
        for Difference { versions, options, ignore } in DIFFERENCES {
            let is_shown = options.is_empty() || options.iter().any(|option| args.contains(option));
            if !is_shown || !versions.contains(&*VERSION) {
                continue;
            }
            match ignore {
                Ignore::Matches => stdout.retain(|line| !line.starts_with("0x")),
                Ignore::Fields => stdout = stdout.iter().map(|line| first_and_last_word(line)).collect(),
                Ignore::Stdout => stdout.clear(),
                Ignore::Stderr => stderr.clear(),
            }
        }
        Self { code: output.status.code(), stdout, stderr }
    }
}

fn first_and_last_word(line: &str) -> String {
    let mut words = line.split(' ');
    format!("{} {}", words.next().unwrap_or_default(), words.next_back().unwrap_or_default())
}
