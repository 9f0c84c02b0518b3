//! Reads the demo's inbox, and does the triage that an analyst would do after a first scan.

use std::{
    collections::BTreeSet,
    ffi::OsStr,
    ops::ControlFlow,
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Result, ensure};
use client::{
    Cluster,
    decisions::{Decisions, ids_of},
    findings::{Filter, ObjectReader},
    triage::{TriageState, TriageUpdate},
};
use findings::{Finding, FindingId, LookupResult, Presence, severity_level};
use types::{Severity, SuppressionTarget};

use super::{package_dataset, story};

/// The decisions about the story's files: the path, the state and the note.
const DECISIONS: [(&str, TriageState, &str); 4] = [
    (story::WEB_SHELL, TriageState::InProgress, "The access log has requests to this page. Looking for variants."),
    (story::IMPLANT, TriageState::InProgress, "Started by log-sync.service. Take a memory image before any reboot."),
    (story::STOLEN_KEY, TriageState::Resolved, "The implant staged this deployment key. It has been revoked."),
    (story::EXAMPLE_PASSWORD, TriageState::FalsePositive, "A placeholder in the documentation, not a password."),
];

/// The numbers of findings in this machine's files, by their outcome.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Noise {
    pub(super) suppressed: u64,
    pub(super) packaged: u64,
    pub(super) open: u64,
}

/// Returns the findings in existing files, including closed and suppressed ones.
pub(super) async fn all_findings(cluster: &Cluster) -> Result<Vec<Finding>> {
    let policy = cluster.policy().await?;
    let filter = Filter { matcher: policy.matcher, host_patterns: policy.hosts, ..Filter::default() };
    let mut all = Vec::new();
    let read = client::findings::read(ObjectReader::new(cluster), &filter, |findings| {
        all.extend_from_slice(findings);
        anyhow::Ok(ControlFlow::Continue(()))
    });
    Box::pin(read).await?.skipped.check()?;
    Ok(all)
}

/// Returns the open findings, as the web UI's inbox lists them.
pub(super) async fn read(cluster: &Cluster) -> Result<Vec<Finding>> {
    let mut findings = all_findings(cluster).await?;
    let matcher = cluster.policy().await?.matcher;
    let decisions = Decisions::new(cluster.triage_changes("").await?);
    findings.retain(|finding| {
        let (id, shared) = ids_of(finding);
        matcher.verdict(finding).suppression.is_none() && decisions.in_inbox(id, shared, Presence::Current)
    });
    Ok(findings)
}

/// Triages the first findings. This machine's files are those below the directories `machine`.
pub(super) async fn triage(cluster: &Cluster, machine: &[PathBuf]) -> Result<Noise> {
    let findings = read(cluster).await?;
    let failed = findings.iter().filter(|finding| has_failed_lookup(finding)).count();
    ensure!(failed == 0, "the dataset lookup failed for {failed} findings");

    let mut noise = Noise::default();
    for dir in machine {
        triage_dir(cluster, &findings, dir, &mut noise).await?;
    }
    // The newest suppression is listed first.
    triage_story(cluster, &findings).await?;
    Ok(noise)
}

async fn triage_story(cluster: &Cluster, findings: &[Finding]) -> Result<()> {
    let (rule, path) = ("small_page_with_process_call".to_owned(), "*/shop/vendor/imaging/*".to_owned());
    let reason = "The shop's image library runs ImageMagick with fixed arguments.";
    cluster.put_suppression(&SuppressionTarget::Rule { ruleset: None, rule, path }, reason, None).await?;

    // The login link is for this user.
    let user = auth::user_name::of_account(&auth::accounts::name(rustix::process::geteuid().as_raw()));
    for (path, state, note) in DECISIONS {
        let ids: Vec<_> = findings.iter().filter(|finding| is_in(finding, path)).map(Finding::id).collect();
        let update =
            TriageUpdate { state: Some(state), note: Some(note), assignee: Some(user.as_str()), object_hints: &[] };
        cluster.update_triage(&ids, update).await?;
    }
    Ok(())
}

/// Suppresses the routine rules that matched below `dir`, and closes the other findings in unmodified files of
/// packages. Any further finding stays open, because it may be real.
async fn triage_dir(cluster: &Cluster, findings: &[Finding], dir: &Path, noise: &mut Noise) -> Result<()> {
    let mut routine_rules = BTreeSet::new();
    let mut packaged = Vec::new();
    for finding in findings.iter().filter(|finding| is_below(finding, dir)) {
        match treatment(severity_level(finding), is_packaged(finding)) {
            Treatment::Suppress => {
                routine_rules.insert((&finding.ruleset, &finding.rule));
                noise.suppressed += 1;
            }
            Treatment::Close => {
                packaged.push(finding.id());
                noise.packaged += 1;
            }
            Treatment::LeaveOpen => noise.open += 1,
        }
    }
    for (ruleset, rule) in routine_rules {
        let path = format!("{}/*", dir.display());
        let target = SuppressionTarget::Rule { ruleset: Some(ruleset.parse()?), rule: rule.clone(), path };
        let reason = "The demo hides informational and low findings in this machine's files.";
        cluster.put_suppression(&target, reason, None).await?;
    }
    let note = "An unmodified file of an installed package.";
    cluster.set_triage(&packaged, TriageState::FalsePositive, Some(note)).await?;
    Ok(())
}

#[derive(Debug, PartialEq, Eq)]
enum Treatment {
    Suppress,
    Close,
    LeaveOpen,
}

/// Decides about a finding in one of this machine's files.
fn treatment(severity: Option<Severity>, is_packaged: bool) -> Treatment {
    match severity {
        Some(Severity::Informational | Severity::Low) => Treatment::Suppress,
        _ if is_packaged => Treatment::Close,
        _ => Treatment::LeaveOpen,
    }
}

/// Returns the findings of `after` that `before` lacks.
pub(super) fn added<'a>(before: &[Finding], after: &'a [Finding]) -> Vec<&'a Finding> {
    let known: BTreeSet<FindingId> = before.iter().map(Finding::id).collect();
    after.iter().filter(|finding| !known.contains(&finding.id())).collect()
}

/// Returns the most severe finding in a file of the story, or in its members.
pub(super) fn most_severe<'a>(findings: &'a [Finding], path: &str) -> Option<&'a Finding> {
    findings.iter().filter(|finding| is_in(finding, path)).max_by_key(|finding| severity_level(finding))
}

/// Returns whether a finding is in a file of the story, or in one of its members.
pub(super) fn is_in(finding: &Finding, path: &str) -> bool {
    finding.corpus == story::CORPUS && finding.key == path.as_bytes()
}

/// Returns whether the dataset of packages lists a finding's file.
pub(super) fn is_packaged(finding: &Finding) -> bool {
    let mut lookups = finding.enrichment.iter();
    lookups.any(|lookup| lookup.dataset == package_dataset::NAME && matches!(lookup.result, LookupResult::Found(_)))
}

fn has_failed_lookup(finding: &Finding) -> bool {
    finding.enrichment.iter().any(|lookup| matches!(lookup.result, LookupResult::Unavailable(_)))
}

fn is_below(finding: &Finding, dir: &Path) -> bool {
    finding.corpus != story::CORPUS && Path::new(OsStr::from_bytes(&finding.path)).starts_with(dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serious_finding_is_closed_only_in_a_packaged_file() {
        for severity in [None, Some(Severity::Medium), Some(Severity::High), Some(Severity::Critical)] {
            assert_eq!(treatment(severity, false), Treatment::LeaveOpen, "{severity:?}");
            assert_eq!(treatment(severity, true), Treatment::Close, "{severity:?}");
        }
        assert_eq!(treatment(Some(Severity::Low), false), Treatment::Suppress);
    }
}
