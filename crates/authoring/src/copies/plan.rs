//! Decides which suppressions a decision adds, and which findings it marks.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
};

use client::{
    Cluster, Error, Result,
    text::{error_chain, plural},
    triage::Decision,
};
use findings::{FindingId, Matcher};
use serde::Serialize;
use types::{Digest, MAX_REASON_CHARS, Name, SuppressionTarget};
use utoipa::ToSchema;

use super::{
    AddedSuppression, Impact, Row, Selection,
    read::{RuleFacts, read_rules},
    selection::{Content, MAX_CONTENTS},
};

/// Maximum number of archives whose own findings are counted.
const MAX_ARCHIVES: usize = 10_000;
/// The reason of a suppression if the decision has no note.
const DEFAULT_REASON: &str = "false positive";

/// The effect of a decision on the copies of the selected findings.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct CopiesOutcome {
    /// Number of copies that are marked besides the selected findings. They were new, without an assignee or a note.
    pub marked: u64,
    /// Number of other copies on which work has started. They keep their triage, but leave the inbox.
    pub started: u64,
    /// Number of copies in gated corpora that no longer block their files.
    pub gated: u64,
    /// The suppressions that cover present and later copies.
    pub suppressions: Vec<ContentSuppression>,
    /// The rules for which only the selected findings are marked.
    pub exceptions: Vec<CopiesException>,
}

/// The suppression of one rule in one content.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct ContentSuppression {
    pub id: String,
    #[schema(value_type = String)]
    pub ruleset: Name,
    pub rule: String,
    /// The hash of the file or member that matched.
    #[schema(value_type = String)]
    pub sha256: Digest,
    /// False if the suppression was in effect already. It then keeps its reason and expiry.
    pub is_new: bool,
    /// A selected finding with this content.
    #[serde(skip)]
    finding: FindingId,
}

/// A rule whose copies are left alone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
pub struct CopiesException {
    pub ruleset: String,
    pub rule: String,
    /// The rest of a sentence about the rule, such as `reads the file's path`.
    pub reason: String,
}

/// A decision that has not been made yet.
#[derive(Clone, Debug)]
pub struct Plan {
    selected: Arc<HashSet<FindingId>>,
    suppressions: Vec<ContentSuppression>,
    exceptions: BTreeSet<CopiesException>,
    copies: BTreeSet<FindingId>,
    impact: Impact,
    /// The stored archives that have a copy as a member.
    archives: BTreeSet<Content>,
    /// Number of open findings in the own bytes of those archives.
    open_archives: u64,
    gaps: BTreeSet<String>,
}

impl ContentSuppression {
    pub fn target(&self) -> SuppressionTarget {
        target(Some(self.ruleset.clone()), &self.rule, self.sha256)
    }
}

pub(super) fn target(ruleset: Option<Name>, rule: &str, sha256: Digest) -> SuppressionTarget {
    SuppressionTarget::Content { ruleset, rule: rule.to_owned(), sha256 }
}

impl Plan {
    /// Chooses the suppressions, from the current version of each rule. Changes nothing.
    pub async fn new(cluster: &Cluster, selection: Selection) -> Result<Self> {
        if selection.contents.len() > MAX_CONTENTS {
            return Err(Error::InvalidInput(format!(
                "the findings have more than {MAX_CONTENTS} different contents, and each needs its own suppression; \
                 select fewer, or suppress their rule in a path"
            )));
        }
        let mut plan = Self {
            selected: selection.named(),
            suppressions: Vec::new(),
            exceptions: BTreeSet::new(),
            copies: BTreeSet::new(),
            impact: Impact::new(cluster).await?,
            archives: BTreeSet::new(),
            open_archives: 0,
            gaps: BTreeSet::new(),
        };
        if let Some(id) = selection.unlisted.iter().min() {
            plan.add_gap(match selection.unlisted.len() as u64 {
                1 => format!("{id} names no current finding, so its copies are unknown"),
                all => {
                    format!("{} name no current finding, such as {id}, so their copies are unknown", plural(all, "ID"))
                }
            });
        }
        let policy = cluster.policy().await?;
        let active: HashSet<_> = policy.matcher.targets().collect();
        for name in selection.rulesets() {
            let ruleset = Name::new(name).map_err(|error| Error::InvalidInput(error.to_string()))?;
            let contents: BTreeMap<_, _> =
                selection.contents.iter().filter(|(content, _)| content.ruleset == name).collect();
            let names: BTreeSet<_> = contents.keys().map(|content| content.rule.clone()).collect();
            let facts = read_rules(cluster, &ruleset, move |rule| names.contains(rule)).await?;
            for (Content { rule, sha256, .. }, &finding) in contents {
                let target = target(Some(ruleset.clone()), rule, *sha256);
                let reason = match facts.get(rule) {
                    Some(RuleFacts { input: Some(input), .. }) => format!("reads {input}"),
                    // A suppression names no file, so it would hide both rules.
                    Some(RuleFacts { rules: 2.., .. }) => "shares its name with a rule in another file".to_owned(),
                    // A later rule of this name may mean something else.
                    None => "is no longer in its ruleset".to_owned(),
                    Some(_) if target.validate().is_err() => "has too long a name for a suppression".to_owned(),
                    Some(_) => {
                        let id = target.id();
                        if let Some(stored) = policy.matcher.policy().suppressions.get(&id)
                            && stored.expires_at.is_some_and(|expiry| expiry > policy.now)
                        {
                            plan.add_gap(format!(
                                "suppression {id} exists already and keeps its expiry, after which copies alert again"
                            ));
                        }
                        plan.suppressions.push(ContentSuppression {
                            id: id.to_string(),
                            ruleset: ruleset.clone(),
                            rule: rule.clone(),
                            sha256: *sha256,
                            is_new: !active.contains(&target),
                            finding,
                        });
                        continue;
                    }
                };
                plan.exceptions.insert(CopiesException { ruleset: name.to_owned(), rule: rule.clone(), reason });
            }
        }
        Ok(plan)
    }

    /// Returns a matcher for the findings that [`Self::add_copy`] needs, or `None` if there are none.
    pub fn copies_matcher(&self) -> Option<Arc<Matcher>> {
        matcher_of(self.suppressions.iter().map(ContentSuppression::target).collect())
    }

    /// Records a copy that is in an existing file or in the inbox.
    pub fn add_copy(&mut self, row: &Row<'_>) {
        let is_selected = self.selected.contains(&row.id);
        // The decision closes the work on a selected finding, instead of hiding it.
        self.impact.add(&Row { is_open: row.is_open && !is_selected, ..*row });
        if row.is_open && !is_selected && row.decision.is_none_or(Decision::is_reset) {
            self.copies.insert(row.id);
        }
        if row.file_sha256 != row.sha256 && self.archives.len() < MAX_ARCHIVES {
            let archive =
                Content { ruleset: row.ruleset.to_owned(), rule: row.rule.to_owned(), sha256: row.file_sha256 };
            self.archives.insert(archive);
        }
    }

    /// Returns a matcher for the findings that [`Self::add_archive`] needs, once all copies are added.
    pub fn archives_matcher(&self) -> Option<Arc<Matcher>> {
        let rulesets: BTreeMap<_, _> =
            self.suppressions.iter().map(|own| (own.ruleset.as_str(), &own.ruleset)).collect();
        let mut targets = Vec::new();
        for Content { ruleset, rule, sha256 } in &self.archives {
            if let Some(&ruleset) = rulesets.get(ruleset.as_str()) {
                targets.push(target(Some(ruleset.clone()), rule, *sha256));
            }
        }
        matcher_of(targets)
    }

    /// Records a finding in the own bytes of an archive that holds a copy. It is no copy, because the archive's other
    /// bytes may have matched too.
    pub fn add_archive(&mut self, row: &Row<'_>) {
        let is_decided = |own: &ContentSuppression| {
            own.sha256 == row.sha256 && own.rule == row.rule && own.ruleset.as_str() == row.ruleset
        };
        if row.is_open && !row.is_suppressed && !self.suppressions.iter().any(is_decided) {
            self.open_archives += 1;
        }
    }

    /// Records a reason why the decision may miss some copies.
    pub fn add_gap(&mut self, reason: String) {
        self.gaps.insert(reason);
    }

    /// Returns the ruleset of the copies, if they all have the same.
    pub(super) fn only_ruleset(&self) -> Option<Name> {
        let first = &self.suppressions.first()?.ruleset;
        if self.suppressions.iter().all(|other| other.ruleset == *first) { Some(first.clone()) } else { None }
    }

    /// Returns the findings to mark: the `selected` ones, as the user named them, and their untouched copies.
    pub fn ids(&self, selected: &[FindingId]) -> Vec<FindingId> {
        selected.iter().chain(&self.copies).copied().collect()
    }

    pub fn impact(&self) -> &Impact {
        &self.impact
    }

    pub fn outcome(&self) -> CopiesOutcome {
        CopiesOutcome {
            marked: self.copies.len() as u64,
            started: self.impact.started,
            gated: self.impact.gated,
            suppressions: self.suppressions.clone(),
            exceptions: self.exceptions.iter().cloned().collect(),
        }
    }

    /// Describes what the decision leaves open or may have missed. [`Self::impact`] has further warnings.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for CopiesException { ruleset, rule, reason } in &self.exceptions {
            warnings.push(format!(
                "rule {rule} of {ruleset} {reason}, so only its selected findings are marked, and copies still alert"
            ));
        }
        if self.open_archives > 0 {
            warnings.push(format!(
                "this leaves {} open in the own bytes of archives that hold a copy; an archive is other content",
                plural(self.open_archives, "finding")
            ));
        }
        warnings.extend(self.gaps.iter().cloned());
        warnings
    }

    /// Adds the new suppressions, with `note` as their reason. Mark [`Self::ids`] afterwards, and pass the result to
    /// [`Self::withdraw`] if that fails. If this call fails, it removes what it has added.
    pub async fn suppress(&self, cluster: &Cluster, note: Option<&str>) -> Result<Vec<AddedSuppression>> {
        let reason = reason_of(note);
        let mut added = Vec::new();
        for suppression in &self.suppressions {
            if !suppression.is_new {
                continue;
            }
            match cluster.put_suppression(&suppression.target(), &reason, None).await {
                Ok(stored) => added.push(AddedSuppression::new(&stored, suppression.finding)),
                Err(error) => {
                    return Err(match Self::withdraw(cluster, &added).await {
                        Some(left) => Error::Conflict(format!("{}; {left}", error_chain(&error))),
                        None => error,
                    });
                }
            }
        }
        Ok(added)
    }

    /// Removes the suppressions of a decision that has failed. Returns a message if some may remain.
    pub async fn withdraw(cluster: &Cluster, added: &[AddedSuppression]) -> Option<String> {
        let error = Box::pin(super::undo(cluster, added, HashSet::new())).await.err()?;
        Some(format!("new suppressions may remain, see `dragnet suppression list`: {}", error_chain(&error)))
    }
}

fn matcher_of(targets: Vec<SuppressionTarget>) -> Option<Arc<Matcher>> {
    if targets.is_empty() { None } else { Some(Arc::new(Matcher::of_targets(targets))) }
}

/// Converts a note to a reason, which is required and has a lower limit.
fn reason_of(note: Option<&str>) -> String {
    match note.map(str::trim) {
        None | Some("") => DEFAULT_REASON.to_owned(),
        Some(note) if note.chars().count() <= MAX_REASON_CHARS => note.to_owned(),
        Some(note) => note.chars().take(MAX_REASON_CHARS - 1).chain(['…']).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_note_gives_a_valid_reason() {
        assert_eq!([None, Some(" \n"), Some(" seen ")].map(reason_of), [DEFAULT_REASON, DEFAULT_REASON, "seen"]);
        let reason = reason_of(Some(&"é".repeat(2_000)));
        assert_eq!((types::check_reason(&reason), reason.ends_with("é…")), (Ok(()), true));
    }
}
