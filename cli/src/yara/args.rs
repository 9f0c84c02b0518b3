//! Parses arguments as `yara` does: options may appear anywhere, short options combine (`-ws`), and long options take
//! values only after `=`.

use std::{
    ffi::{OsStr, OsString},
    os::unix::ffi::{OsStrExt as _, OsStringExt as _},
};

/// The YARA command to emulate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tool {
    #[default]
    Yara,
    Yarac,
}

impl Tool {
    /// Returns the tool with this program name.
    pub fn named(name: &OsStr) -> Option<Self> {
        [Self::Yara, Self::Yarac].into_iter().find(|tool| name == tool.name())
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Yara => "yara",
            Self::Yarac => "yarac",
        }
    }

    fn has(self, option: &Opt) -> bool {
        self == Self::Yara || YARAC_OPTIONS.contains(&option.long)
    }
}

/// The parsed command line.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Args {
    pub(super) tool: Tool,
    pub(super) atom_quality_table: Option<Vec<u8>>,
    pub(super) compiled: bool,
    pub(super) count: bool,
    pub(super) defines: Vec<Vec<u8>>,
    pub(super) fail_on_warnings: bool,
    pub(super) fast: bool,
    pub(super) help: bool,
    pub(super) identifiers: Vec<Vec<u8>>,
    pub(super) max_rules: i64,
    pub(super) max_strings_per_rule: Option<i64>,
    pub(super) module_data: Vec<Vec<u8>>,
    pub(super) module_fields: bool,
    pub(super) module_names: bool,
    pub(super) negate: bool,
    pub(super) no_cache: bool,
    pub(super) no_console: bool,
    pub(super) no_follow_symlinks: bool,
    pub(super) no_warnings: bool,
    pub(super) meta: bool,
    pub(super) namespace: bool,
    pub(super) strings: bool,
    pub(super) string_length: bool,
    pub(super) print_tags: bool,
    pub(super) recursive: bool,
    pub(super) scan_list: bool,
    pub(super) skip_larger: i64,
    pub(super) stack_size: Option<i64>,
    pub(super) statistics: bool,
    pub(super) strict_escape: bool,
    pub(super) tags: Vec<Vec<u8>>,
    pub(super) threads: Option<i64>,
    pub(super) timeout: Option<i64>,
    pub(super) version: bool,
    pub(super) xor_key: bool,
    /// The rule files, followed by the scan target or output file.
    pub(super) files: Vec<OsString>,
}

impl Args {
    pub(super) fn prints_matches(&self) -> bool {
        self.strings || self.string_length || self.xor_key
    }
}

/// The effect of an option on [`Args`].
enum Action {
    Switch(fn(&mut Args)),
    Number(fn(&mut Args, i64)),
    Text(fn(&mut Args, Vec<u8>)),
}

struct Opt {
    short: Option<char>,
    long: &'static str,
    /// The value's placeholder in the help. Empty for switches.
    value: &'static str,
    help: &'static str,
    action: Action,
}

const fn opt(short: char, long: &'static str, value: &'static str, help: &'static str, action: Action) -> Opt {
    let short = if short == ' ' { None } else { Some(short) };
    Opt { short, long, value, help, action }
}

/// Maximum number of uses of a repeatable option. Other options may be given only once.
const MAX_REPEATED: usize = 32;

use Action::{Number, Switch, Text};

#[rustfmt::skip]
const OPTIONS: &[Opt] = &[
    opt(' ', "atom-quality-table", "FILE", "ignored; it affects only the speed of yara", Text(|args, value| args.atom_quality_table = Some(value))),
    opt('C', "compiled-rules", "", "load rules compiled with `dragnet yarac`", Switch(|args| args.compiled = true)),
    opt('c', "count", "", "print only the number of matching rules", Switch(|args| args.count = true)),
    opt('d', "define", "VAR=VALUE", "define an external variable", Text(|args, value| args.defines.push(value))),
    opt('q', "disable-console-logs", "", "do not print console messages", Switch(|args| args.no_console = true)),
    opt(' ', "fail-on-warnings", "", "exit with 1 if the rules have warnings", Switch(|args| args.fail_on_warnings = true)),
    opt('f', "fast-scan", "", "stop at a pattern's first match unless the rule needs more", Switch(|args| args.fast = true)),
    opt('h', "help", "", "print this help", Switch(|args| args.help = true)),
    opt('i', "identifier", "IDENTIFIER", "print only rules named IDENTIFIER", Text(|args, value| args.identifiers.push(value))),
    opt(' ', "max-process-memory-chunk", "NUMBER", "ignored; processes are not scanned", Number(|_, _| {})),
    opt('l', "max-rules", "NUMBER", "stop after NUMBER rules have matched", Number(|args, value| args.max_rules = value)),
    opt(' ', "max-strings-per-rule", "NUMBER", "maximum number of patterns per rule (default: 10000)", Number(|args, value| args.max_strings_per_rule = Some(value))),
    opt('x', "module-data", "MODULE=FILE", "pass the content of FILE to MODULE", Text(|args, value| args.module_data.push(value))),
    opt('M', "module-names", "", "list the modules", Switch(|args| args.module_names = true)),
    opt('n', "negate", "", "print the rules that do not match", Switch(|args| args.negate = true)),
    opt(' ', "no-cache", "", "do not read or write the cache of analyzed rules", Switch(|args| args.no_cache = true)),
    opt('N', "no-follow-symlinks", "", "do not follow symbolic links in directories", Switch(|args| args.no_follow_symlinks = true)),
    opt('w', "no-warnings", "", "disable warnings", Switch(|args| args.no_warnings = true)),
    opt('m', "print-meta", "", "print metadata", Switch(|args| args.meta = true)),
    opt('D', "print-module-data", "", "print the fields of the imported modules", Switch(|args| args.module_fields = true)),
    opt('e', "print-namespace", "", "print the rules' namespaces", Switch(|args| args.namespace = true)),
    opt('S', "print-stats", "", "print libyara's statistics for the rules", Switch(|args| args.statistics = true)),
    opt('s', "print-strings", "", "print matching strings", Switch(|args| args.strings = true)),
    opt('L', "print-string-length", "", "print the length of each match", Switch(|args| args.string_length = true)),
    opt('g', "print-tags", "", "print the rules' tags", Switch(|args| args.print_tags = true)),
    opt('X', "print-xor-key", "", "print the xor key and plain text of each match", Switch(|args| args.xor_key = true)),
    opt('r', "recursive", "", "scan directories recursively", Switch(|args| args.recursive = true)),
    opt(' ', "scan-list", "", "scan the files listed in FILE, one per line", Switch(|args| args.scan_list = true)),
    opt('z', "skip-larger", "NUMBER", "skip files of NUMBER bytes or more in directories", Number(|args, value| args.skip_larger = value)),
    opt('k', "stack-size", "SLOTS", "stack size for evaluating conditions (default: 16384)", Number(|args, value| args.stack_size = Some(value))),
    opt('E', "strict-escape", "", "warn about unknown escapes in regular expressions", Switch(|args| args.strict_escape = true)),
    opt('t', "tag", "TAG", "print only rules tagged TAG", Text(|args, value| args.tags.push(value))),
    opt('p', "threads", "NUMBER", "number of files to scan in parallel (default: one per core)", Number(|args, value| args.threads = Some(value))),
    opt('a', "timeout", "SECONDS", "stop scanning after SECONDS", Number(|args, value| args.timeout = Some(value))),
    opt('v', "version", "", "print the version of the engine", Switch(|args| args.version = true)),
];

const YARAC_OPTIONS: [&str; 8] = [
    "atom-quality-table",
    "define",
    "fail-on-warnings",
    "help",
    "max-strings-per-rule",
    "no-warnings",
    "strict-escape",
    "version",
];

impl Opt {
    fn max_uses(&self) -> usize {
        match self.long {
            "define" | "identifier" | "module-data" | "tag" => MAX_REPEATED,
            _ => 1,
        }
    }

    /// Applies the option. Returns whether it consumed `value`.
    fn apply(&self, args: &mut Args, value: Option<&OsStr>) -> Result<bool, &'static str> {
        match self.action {
            Switch(set) => {
                set(args);
                Ok(false)
            }
            Number(set) => {
                set(args, value.and_then(|value| number(value.as_bytes())).ok_or("requires an integer argument")?);
                Ok(true)
            }
            Text(set) => {
                set(args, value.ok_or("requires a string argument")?.as_bytes().to_vec());
                Ok(true)
            }
        }
    }
}

/// Parses an integer as C does: `0x` means hexadecimal, a leading `0` means octal, and an empty string is 0.
fn number(text: &[u8]) -> Option<i64> {
    let text = std::str::from_utf8(text).ok()?.trim_start_matches(|letter: char| letter.is_ascii_whitespace());
    let (sign, digits) = match text.strip_prefix('-') {
        Some(digits) => ("-", digits),
        None => ("", text.strip_prefix('+').unwrap_or(text)),
    };
    let lower = digits.to_ascii_lowercase();
    let (base, digits) = match (lower.strip_prefix("0x"), lower.strip_prefix('0')) {
        (Some(digits), _) => (16, digits),
        (None, Some(digits)) if !digits.is_empty() => (8, digits),
        _ => (10, lower.as_str()),
    };
    if text.is_empty() {
        return Some(0);
    }
    if digits.starts_with(['+', '-']) { None } else { i64::from_str_radix(&format!("{sign}{digits}"), base).ok() }
}

/// Parses the arguments after the program name. On failure, returns the error line to print.
pub(super) fn parse(tool: Tool, argv: &[OsString]) -> Result<Args, Vec<u8>> {
    let mut args = Args { tool, ..Args::default() };
    let mut uses = vec![0; OPTIONS.len()];
    let mut next = 0;
    while let Some(arg) = argv.get(next) {
        next += 1;
        let print_error = |what: &str| [b"option `", arg.as_bytes(), b"` ", what.as_bytes()].concat();
        let unknown = || [b"unknown option `", arg.as_bytes(), b"`"].concat();
        let mut apply = |index: usize, value: Option<&OsStr>| {
            let option = &OPTIONS[index];
            if uses[index] == option.max_uses() {
                return Err([b"too many `", arg.as_bytes(), b"` options"].concat());
            }
            uses[index] += 1;
            option.apply(&mut args, value).map_err(print_error)
        };
        match arg.as_bytes() {
            [b'-', b'-', long @ ..] if !long.is_empty() => {
                let equals = long.iter().position(|byte| *byte == b'=');
                let name = &long[..equals.unwrap_or(long.len())];
                let value = equals.map(|equals| OsStr::from_bytes(&long[equals + 1..]));
                let index = OPTIONS
                    .iter()
                    .position(|option| option.long.as_bytes() == name && tool.has(option))
                    .ok_or_else(unknown)?;
                apply(index, value)?;
            }
            [b'-', short @ ..] if !short.is_empty() => {
                for (position, letter) in short.iter().enumerate() {
                    let is_match = |option: &Opt| option.short == Some(char::from(*letter)) && tool.has(option);
                    let index = OPTIONS.iter().position(is_match).ok_or_else(unknown)?;
                    // In a group of short options only the last can take a value, which is the next argument.
                    let value = argv.get(next).filter(|_| position + 1 == short.len());
                    if apply(index, value.map(OsString::as_os_str))? {
                        next += 1;
                    }
                }
            }
            _ => args.files.push(OsString::from_vec(arg.as_bytes().to_vec())),
        }
    }
    Ok(args)
}

/// Returns the option list for `--help`.
pub(super) fn options_help(tool: Tool) -> String {
    let line = |option: &Opt| {
        let short = option.short.map_or("    ".to_owned(), |short| format!("-{short}, "));
        let value = if option.value.is_empty() { String::new() } else { format!("={}", option.value) };
        format!("  {:<40}{}\n", format!("{short}--{}{value}", option.long), option.help)
    };
    OPTIONS.iter().filter(|option| tool.has(option)).map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<Args, String> {
        let words: Vec<_> = line.split(' ').filter(|word| !word.is_empty()).map(OsString::from).collect();
        parse(Tool::Yara, &words).map_err(|error| String::from_utf8(error).unwrap())
    }

    #[test]
    fn options_may_appear_anywhere_and_be_combined() {
        let args = parsed("rules -wsp 0x10 --skip-larger=010 -t a file -t b -").unwrap();
        assert!(args.no_warnings && args.strings);
        assert_eq!((args.threads, args.skip_larger), (Some(16), 8));
        assert_eq!(
            (args.tags, args.files),
            (vec![b"a".to_vec(), b"b".to_vec()], ["rules", "file", "-"].map(OsString::from).to_vec())
        );
    }

    #[test]
    fn usage_errors_match_those_of_yara() {
        for (line, expected) in [
            ("-wz5", "option `-wz5` requires an integer argument"),
            ("--skip-larger 5", "option `--skip-larger` requires an integer argument"),
            ("-z x", "option `-z` requires an integer argument"),
            ("-t", "option `-t` requires a string argument"),
            ("-Q", "unknown option `-Q`"),
            ("--foo=1", "unknown option `--foo=1`"),
            ("-ww", "too many `-ww` options"),
        ] {
            assert_eq!(parsed(line).unwrap_err(), expected);
        }
        assert_eq!(parse(Tool::Yarac, &["-s".into()]).unwrap_err(), b"unknown option `-s`");
    }

    #[test]
    fn option_names_are_unique() {
        let mut names: Vec<_> = OPTIONS.iter().map(|option| option.long).collect();
        names.extend(OPTIONS.iter().filter_map(|option| option.short).map(|short| &*String::from(short).leak()));
        let all = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), all);
    }
}
