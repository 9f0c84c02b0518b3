//! `dragnet yarac`: checks rules and writes them into one file for `yara -C`.

use std::{ffi::OsString, fs, path::Path};

use anyhow::{Context as _, Result};
use local_scan::yara::compiled::CompiledRules;

use super::{
    args::Args,
    check::{check, print_diagnostics},
    input,
};

pub(super) fn compile(args: &Args, rule_files: &[OsString], output: &Path) -> Result<()> {
    let rules = input::sources(args, rule_files)?;
    print_diagnostics(args, &check(args, &rules)?)?;
    let defines = args.defines[..rules.variables.0.len()].to_vec();
    let bytes = CompiledRules::new(&rules.gathered, defines, args.max_strings_per_rule).encode()?;
    fs::write(output, bytes).with_context(|| format!("failed to write {}", output.display()))
}
