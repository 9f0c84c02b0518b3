//! Reads the rules, compiled rules and module data given on the command line. Also reads the scan target if it is a
//! pipe.
//!
//! This module prints its own errors, using the same messages as `yara`.

use std::{
    ffi::{OsStr, OsString},
    fs::{self, File},
    io::{self, Read as _, stdin},
    os::{
        fd::AsRawFd as _,
        unix::{ffi::OsStrExt as _, fs::FileTypeExt as _},
    },
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use local_scan::{
    RuleCache,
    yara::{
        compiled::{CompiledRules, is_compiled},
        variables::{DefineError, Variables},
    },
};
use rules::{Analyzer, RuleFile, YaraCliSources, load_yara_cli};
use scanner::wire::ModuleData;

use super::{
    args::{Args, Tool},
    check::{check, print_diagnostics},
    print_error,
};
use crate::{dirs::rule_cache, render::eprint_bytes};

/// Rules that have been read but not yet checked for compile errors.
pub(super) struct Rules {
    pub(super) gathered: YaraCliSources,
    pub(super) variables: Variables,
    pub(super) cache: RuleCache,
}

/// Reads rule files in source form.
pub(super) fn sources(args: &Args, names: &[OsString]) -> Result<Rules> {
    let variables = variables(&args.defines)?;
    if args.atom_quality_table.as_ref().is_some_and(|path| File::open(OsStr::from_bytes(path)).is_err()) {
        return Err(print_error(b"error loading atom quality table: could not open file"));
    }
    let mut files = Vec::new();
    let read = names.iter().try_for_each(|name| rule_file(name).map(|file| files.push(file)));
    let rules = Rules {
        gathered: load_yara_cli(files),
        variables,
        cache: rule_cache(args.no_cache || args.tool == Tool::Yarac),
    };
    if let Err(line) = read {
        // Print the diagnostics of the earlier files first, because `yara` compiles each file before it opens the next.
        print_diagnostics(args, &check(args, &rules, &Analyzer::with_cache(&rules.cache))?)?;
        return Err(print_error(&line));
    }
    Ok(rules)
}

/// Reads `[NAMESPACE:]FILE`. On failure, returns the error line to print.
fn rule_file(name: &OsStr) -> Result<RuleFile, Vec<u8>> {
    let bytes = name.as_bytes();
    let colon = bytes.iter().position(|byte| *byte == b':').filter(|_| !Path::new(name).exists());
    let (namespace, path) = colon.map_or((&b"default"[..], bytes), |colon| (&bytes[..colon], &bytes[colon + 1..]));
    let text = if path == b"-" {
        let mut text = Vec::new();
        stdin().read_to_end(&mut text).map(|_| text)
    } else {
        fs::read(OsStr::from_bytes(path))
    };
    let text = text.map_err(|_| [b"error: could not open file: ", path].concat())?;
    if is_compiled(&text) {
        return Err([b"error: ", path, b" holds compiled rules; scan with `yara -C`"].concat());
    }
    let lossy = |bytes| String::from_utf8_lossy(bytes).into_owned();
    Ok(RuleFile { namespace: lossy(namespace), path: lossy(path), bytes: text })
}

/// Reads a rules file compiled by `yarac`, and updates `args` with the options that were used to compile the file.
pub(super) fn compiled(args: &mut Args, names: &[OsString]) -> Result<Rules> {
    let [name] = names else {
        return Err(print_error(b"error: can't accept multiple rules files if one of them is in compiled form."));
    };
    let bytes = fs::read(name).map_err(|_| print_error(b"could not open file"))?;
    let (compiled, analysis) = CompiledRules::decode(&bytes).map_err(|line| print_error(line.as_bytes()))?;
    let (mut stored, _) = Variables::read(&compiled.defines);
    stored.update(variables(&args.defines)?).map_err(|line| print_error(line.as_bytes()))?;
    args.max_strings_per_rule = compiled.max_strings_per_rule;
    args.strict_escape = compiled.strict_escape;
    // `yarac` has already printed the warnings.
    args.no_warnings = true;
    let cache = analysis.unwrap_or_else(|| rule_cache(args.no_cache));
    Ok(Rules { gathered: load_yara_cli(compiled.files(&name.to_string_lossy())), variables: stored, cache })
}

fn variables(defines: &[Vec<u8>]) -> Result<Variables> {
    let (variables, error) = Variables::read(defines);
    match error {
        None => {}
        Some(DefineError::NoValue) => eprint_bytes(b"error: wrong syntax for `-d` option."),
        Some(DefineError::Repeated) => return Err(print_error(b"error: a variable is defined twice")),
    }
    Ok(variables)
}

/// Reads the file of each `--module-data MODULE=FILE`.
pub(super) fn module_data(args: &Args) -> Result<Vec<ModuleData>> {
    let read = |value: &Vec<u8>| {
        let Some(equals) = value.iter().position(|byte| *byte == b'=') else {
            return Err(print_error(b"error: wrong syntax for `-x` option."));
        };
        let path = &value[equals + 1..];
        let bytes = fs::read(OsStr::from_bytes(path))
            .map_err(|_| print_error(&[b"error: could not open file \"", path, b"\"."].concat()))?;
        Ok(ModuleData { module: String::from_utf8_lossy(&value[..equals]).into_owned(), bytes })
    };
    args.module_data.iter().map(read).collect()
}

/// An unnamed temporary file that holds a copy of a pipe's content. libyara cannot scan the pipe directly, because it
/// needs random access.
pub(super) struct Spooled(File);

impl Spooled {
    /// Copies `path` to a temporary file if it is a pipe.
    ///
    /// Copying can take a long time, so this first calls `wait_for_check` to report any errors in the rules.
    pub(super) fn if_pipe(path: &Path, wait_for_check: &mut dyn FnMut() -> Result<()>) -> Result<Option<Self>> {
        if !fs::metadata(path).is_ok_and(|metadata| metadata.file_type().is_fifo()) {
            return Ok(None);
        }
        wait_for_check()?;
        let copy = || -> io::Result<File> {
            let mut file = tempfile::tempfile()?;
            io::copy(&mut File::open(path)?, &mut file)?;
            Ok(file)
        };
        let file = copy().with_context(|| {
            let directory = std::env::temp_dir();
            format!(
                "failed to copy the pipe {} to {}; set TMPDIR to use another directory",
                path.display(),
                directory.display()
            )
        })?;
        Ok(Some(Self(file)))
    }

    /// Returns a path under which this process can open the copy.
    pub(super) fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.0.as_raw_fd()).into()
    }
}
