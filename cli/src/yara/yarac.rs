//! `dragnet yarac`: checks and analyzes rules, and writes them into one file for `yara -C`.

use std::{ffi::OsString, fs, path::Path};

use anyhow::{Context as _, Result};
use local_scan::{
    RuleCache,
    yara::{compiled::CompiledRules, table},
};
use rules::Analyzer;

use super::{
    args::Args,
    check::{check, print_diagnostics},
    input,
};

pub(super) fn compile(args: &Args, rule_files: &[OsString], output: &Path) -> Result<()> {
    let rules = input::sources(args, rule_files)?;
    // Start with an empty cache, so that the analysis also records a result for each individual rule. A scan that
    // defines different variables needs those results.
    let cache = RuleCache::default();
    let analyzer = Analyzer::with_cache(&cache);
    print_diagnostics(args, &check(args, &rules, &analyzer)?)?;
    // Preparing a scan stores the analysis in the cache. The cache is then written to the output file.
    table::program(&analyzer, table::prepare(&rules.gathered, &rules.variables, false).0, true);
    let defines = args.defines[..rules.variables.0.len()].to_vec();
    let compiled = CompiledRules::new(&rules.gathered, defines, args.max_strings_per_rule, args.strict_escape);
    let bytes = compiled.encode(&cache)?;
    fs::write(output, bytes).with_context(|| format!("failed to write {}", output.display()))
}
