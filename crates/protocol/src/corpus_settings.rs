//! Names and compares the settings of a corpus, for users and for the audit log.

use std::{fmt::Display, num::NonZeroU64};

use types::{ArchiveLimits, CorpusPatch, CorpusSpec, DatasetDeclaration};

/// Returns the name and value of each setting.
pub fn values(spec: &CorpusSpec) -> Vec<(&'static str, String)> {
    let flag = |is_on: bool| or_off(is_on.then_some("on"));
    let limits =
        |ArchiveLimits { max_depth, max_members, max_total_bytes, max_container_bytes: _, scan_large_files: _ }| {
            format!("[max_depth {max_depth}, max_members {max_members}, max_total_bytes {max_total_bytes}]")
        };
    vec![
        ("url", spec.url.clone()),
        ("max_file_bytes", spec.max_file_bytes.to_string()),
        ("max_container_bytes", or_off(NonZeroU64::new(spec.max_container_bytes()))),
        ("scan_large_files", flag(spec.scans_large_files())),
        ("listing_interval_ms", spec.listing_interval_ms.to_string()),
        ("datasets", list(&DatasetDeclaration::join(&spec.datasets, &spec.dataset_roles))),
        ("include", list(&spec.include)),
        ("exclude", list(&spec.exclude)),
        ("archives", or_off(spec.archives.map(limits))),
        ("adaptive_listing", flag(spec.adaptive_listing)),
        ("events", or_off(spec.events.as_ref())),
        ("index", or_off(spec.index.map(|index| format!("{}%", index.percent)))),
        ("no_compaction", flag(spec.no_compaction)),
        ("all_hashes", flag(spec.all_hashes)),
        ("read_budget", or_off(spec.read_budget)),
        ("gating_rulesets", list(&spec.gating_rulesets)),
        ("host_pattern", or_off(spec.host_pattern.as_ref().map(types::HostPattern::summary))),
    ]
}

fn or_off(value: Option<impl Display>) -> String {
    value.map_or_else(|| "off".to_owned(), |value| value.to_string())
}

fn list(items: &[impl Display]) -> String {
    let quote = |item: String| if item.contains(", ") { format!("{item:?}") } else { item };
    format!("[{}]", items.iter().map(ToString::to_string).map(quote).collect::<Vec<_>>().join(", "))
}

/// A setting whose [value](values) differs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub setting: &'static str,
    pub before: String,
    pub after: String,
}

/// Returns the settings that differ.
pub fn changes(before: &CorpusSpec, after: &CorpusSpec) -> Vec<Change> {
    let changed = values(before).into_iter().zip(values(after)).filter(|(before, after)| before != after);
    changed.map(|((setting, before), (_, after))| Change { setting, before, after }).collect()
}

/// Returns the names of the settings in `patch` that a cluster did not store, because its release lacks them.
///
/// Omits adaptive listing and compaction, which are on by default and do not affect results.
pub fn ignored(patch: &CorpusPatch, stored: &CorpusSpec) -> Result<Vec<&'static str>, String> {
    let wanted = CorpusPatch { adaptive_listing: None, no_compaction: None, ..patch.clone() }.apply(stored.clone())?;
    Ok(changes(stored, &wanted).into_iter().map(|change| change.setting).collect())
}

/// Checks that a corpus with gating rulesets opens archives, and calls no file clean without looking for them.
pub fn check_gating(spec: &CorpusSpec) -> Result<(), &'static str> {
    if spec.is_gated() && spec.archives.is_none() {
        return Err("a corpus with gating rulesets must open archives, or one with a matching member would be clean; \
                    turn archives on (--archives, or spec.archives.enabled), or remove the gating rulesets");
    }
    if spec.is_gated() && spec.scans_large_files() {
        return Err("a corpus with gating rulesets cannot scan large files; turn that setting off, or remove the \
                    gating rulesets");
    }
    Ok(())
}
