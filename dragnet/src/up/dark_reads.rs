//! Stores the dark-read settings of a local cluster, and converts them to worker arguments. A dark read also sends a
//! dataset lookup to a second source, the candidate, to compare the answers.

use std::{ffi::OsString, path::PathBuf};

use anyhow::{Context as _, Result, bail};
use cli::report::UsageError;
use enrichment::{Source, SourceError};
use serde::{Deserialize, Serialize};
use types::Name;

use super::kv::KvConfig;

#[derive(Debug, clap::Args)]
#[group(id = "dark-read-args")]
pub(crate) struct Args {
    /// Candidate source to compare with the dataset NAME: a URL as in --kv, or the name of another dataset. May be
    /// repeated. Remembered across restarts
    #[arg(long, value_name = "NAME=URL", value_parser = parse_candidate, conflicts_with_all = ["demo", "no_datasets"])]
    kv_candidate: Vec<String>,
    /// YAML or JSON file with two percentages per dataset, such as `packages: {compare: 10, live: 0}`. `compare` is the
    /// share of keys to compare with the candidate, and `live` is the share to serve from it. The file can be changed
    /// without a restart. Its path is remembered across restarts
    #[arg(long, value_name = "FILE", conflicts_with_all = ["demo", "no_datasets"])]
    dark_reads: Option<PathBuf>,
    /// Clear the remembered --kv-candidate and --dark-reads settings
    #[arg(long, conflicts_with_all = ["kv_candidate", "dark_reads", "demo"])]
    no_dark_reads: bool,
}

/// The remembered values of `--kv-candidate` and `--dark-reads`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DarkReads {
    candidates: Vec<String>,
    /// The absolute path of the `--dark-reads` file.
    file: Option<PathBuf>,
}

impl DarkReads {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Replaces each setting that is given, and keeps the others.
    pub(super) fn merge(self, args: Args) -> Result<Self> {
        if args.no_dark_reads {
            return Ok(Self::default());
        }
        // Links stay unresolved, because replacing a link is a common way to update a file.
        let file = args.dark_reads.map(std::path::absolute).transpose();
        let file = file.context(UsageError("--dark-reads: invalid path".to_owned()))?.or(self.file);
        Ok(Self { candidates: if args.kv_candidate.is_empty() { self.candidates } else { args.kv_candidate }, file })
    }

    /// Fails if the worker would reject these settings.
    pub(super) fn check(&self, kv: &KvConfig) -> Result<()> {
        let problem = "invalid dark reads; correct --kv-candidate or --dark-reads, or clear both with --no-dark-reads";
        self.check_against(&current_sources(kv)).context(UsageError(problem.to_owned()))
    }

    fn check_against(&self, current: &[String]) -> Result<()> {
        let file = match (&self.file, self.candidates.is_empty()) {
            (None, true) => return Ok(()),
            (None, false) => bail!("--kv-candidate needs --dark-reads FILE"),
            (Some(_), true) => bail!("--dark-reads needs --kv-candidate NAME=URL"),
            (Some(file), false) => file,
        };
        let mut candidates = Vec::new();
        for candidate in &self.candidates {
            let source =
                resolve(candidate, current).with_context(|| format!("{candidate} names an unknown dataset"))?;
            candidates.push(source.parse()?);
        }
        let names: Vec<_> = current.iter().filter_map(|source| Some(source.parse::<Source>().ok()?.name)).collect();
        Ok(enrichment::dark::check(&names, &candidates, file)?)
    }

    /// Returns the worker's additional arguments. The settings must have passed [`Self::check`].
    pub(super) fn worker_args(&self, kv: &KvConfig) -> Vec<OsString> {
        let current = current_sources(kv);
        let candidates = self.candidates.iter().filter_map(|candidate| resolve(candidate, &current));
        let candidates = candidates.flat_map(|source| ["--kv-candidate".into(), source.into()]);
        candidates.chain(self.file.iter().flat_map(|file| ["--dark-reads".into(), file.into()])).collect()
    }
}

/// Validates a `--kv-candidate` value and returns it unchanged.
fn parse_candidate(text: &str) -> Result<String, SourceError> {
    if dataset_pair(text).is_none() {
        text.parse::<Source>()?;
    }
    Ok(text.to_owned())
}

/// Splits a `--kv-candidate` value of the form `NAME=OTHER_NAME` into its two dataset names.
fn dataset_pair(candidate: &str) -> Option<(Name, Name)> {
    let (name, other) = candidate.split_once('=')?;
    Some((name.parse().ok()?, other.parse().ok()?))
}

/// Returns the worker's `--kv` values.
fn current_sources(kv: &KvConfig) -> Vec<String> {
    let args = kv.worker_args();
    args.windows(2).filter(|pair| pair[0] == "--kv").map(|pair| pair[1].to_string_lossy().into_owned()).collect()
}

/// Expands a `--kv-candidate` value of the form `NAME=OTHER_DATASET` to `NAME=URL`. A value that already has a URL is
/// returned unchanged.
///
/// The other dataset is looked up in `current`, the worker's `--kv` values. Returns `None` if it is not there.
fn resolve(candidate: &str, current: &[String]) -> Option<String> {
    let Some((name, other)) = dataset_pair(candidate) else { return Some(candidate.to_owned()) };
    let url = current.iter().find_map(|source| source.strip_prefix(&format!("{other}=")))?;
    // The URL's own `dataset` option comes later, so it takes precedence.
    let (servers, options) = url.split_once('?').unwrap_or((url, ""));
    Some(format!("{name}={servers}?dataset={other}&{options}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(candidates: &[&str], file: Option<&str>) -> Args {
        let kv_candidate = candidates.iter().map(|candidate| parse_candidate(candidate).unwrap()).collect();
        Args { kv_candidate, dark_reads: file.map(PathBuf::from), no_dark_reads: false }
    }

    #[test]
    fn settings_persist_until_replaced_or_cleared() {
        let stored = DarkReads::default().merge(args(&["a=b"], Some("dark.yaml"))).unwrap();
        assert!(stored.file.as_ref().unwrap().is_absolute());
        assert_eq!(stored.clone().merge(args(&[], None)).unwrap(), stored);
        let replaced = stored.clone().merge(args(&["a=redis://h:1"], None)).unwrap();
        assert_eq!((replaced.candidates, &replaced.file), (vec!["a=redis://h:1".to_owned()], &stored.file));
        assert!(stored.merge(Args { no_dark_reads: true, ..args(&[], None) }).unwrap().is_empty());
    }

    #[test]
    fn rejects_settings_that_the_worker_would_reject() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "a: {compare: 1}").unwrap();
        let (file, current) = (file.path().to_str(), ["a=redis://h:1", "b=redis://h:2?prefix=p"].map(str::to_owned));
        let check = |candidates, file| DarkReads::default().merge(args(candidates, file))?.check_against(&current);
        check(&["a=b"], file).unwrap();
        for (candidates, file, expected) in [
            (&["a=b"][..], None, "needs --dark-reads"),
            (&[], file, "needs --kv-candidate"),
            (&["a=c"], file, "a=c names an unknown dataset"),
            (&["c=b"], file, "matches no configured dataset"),
            (&["b=a"], file, "\"a\" has no candidate"),
        ] {
            let error = check(candidates, file).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
        assert!(parse_candidate("a=host:1").is_err());
    }
}
