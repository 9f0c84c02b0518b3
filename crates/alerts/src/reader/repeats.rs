//! Marks the alerts that may repeat earlier ones, because a file has changed but its matches have not, or because a
//! lost manifest was replaced.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use findings::{Finding, Matcher};
use futures::future::try_join_all;
use scheduling::{FindingsObject, OutboxEntry};
use types::{Digest, FileOrdinal};

use super::{Content, Item, ReadError, ReadPlan, Reader, decode_findings, findings_key, weight};
use crate::{alerted::Previous, replacements::Predecessors};

impl Reader {
    pub(super) async fn mark_repeats(
        &self,
        plan: &ReadPlan,
        entry: &OutboxEntry,
        predecessors: &Predecessors,
        items: &mut [Item],
    ) -> Result<(), ReadError> {
        let mut wanted = predecessors.lost_files();
        for (segment, file) in items.iter().filter_map(|item| predecessors.of(FileOrdinal(finding(item)?.file))) {
            wanted.entry(segment).or_default().insert(file.0);
        }
        let mut reads = Vec::new();
        for (segment, files) in wanted {
            let Some(object) = predecessors.object(segment) else { continue };
            let key = findings_key(plan, entry, segment, object);
            reads.push(Box::pin(self.read_fingerprints(key, object, files, Arc::clone(&plan.matcher))));
        }
        let mut earlier: HashMap<Digest, Vec<Previous>> = HashMap::new();
        for (digest, previous) in try_join_all(reads).await?.into_iter().flatten() {
            earlier.entry(digest).or_default().push(previous);
        }
        if earlier.is_empty() {
            return Ok(());
        }
        for item in items {
            let versions = finding(item).and_then(|finding| earlier.get(&fingerprint(finding)));
            if let (Some(versions), Content::Alert(candidate)) = (versions, &mut item.content) {
                let same = versions.iter().find(|previous| candidate.id == previous.id);
                candidate.previous = same.or(versions.last()).copied();
            }
        }
        Ok(())
    }

    /// Returns the fingerprints of the unsuppressed findings of `files` in the object at `key`.
    async fn read_fingerprints(
        &self,
        key: String,
        object: &FindingsObject,
        files: BTreeSet<u32>,
        matcher: Arc<Matcher>,
    ) -> Result<Vec<(Digest, Previous)>, ReadError> {
        let _permit = self.budget.acquire_many(weight(object)).await;
        let fingerprints = move |bytes| Ok(reported_fingerprints(&decode_findings(bytes)?, &files, &matcher));
        // If the old findings are lost, the alerts are sent again.
        Ok(self.fetch(&key, fingerprints).await?.unwrap_or_default())
    }
}

/// Marks the alerts of unscanned files that may have been in a lost manifest. Only the manifest had their names, so the
/// earlier alerts are known only by their IDs.
pub(super) fn mark_relisted(unscanned: &mut [Item]) {
    for item in unscanned {
        if let Content::Alert(candidate) = &mut item.content {
            candidate.previous = Some(Previous { id: candidate.id, first_found: None });
        }
    }
}

/// Returns the fingerprints of the findings of `files`, except for suppressed findings.
///
/// A file that is suppressed by its hash must alert once it is modified, even if the matches stay the same.
fn reported_fingerprints(rows: &[Finding], files: &BTreeSet<u32>, matcher: &Matcher) -> Vec<(Digest, Previous)> {
    let is_reported = |row: &&Finding| files.contains(&row.file) && matcher.verdict(row).suppression.is_none();
    rows.iter().filter(is_reported).map(|row| (fingerprint(row), Previous::of(row))).collect()
}

fn finding(item: &Item) -> Option<&Finding> {
    let Content::Alert(candidate) = &item.content else { return None };
    candidate.finding()
}

/// Returns a digest of a finding's path, rule and matches.
///
/// A rule that matched without any pattern says nothing about which bytes matter, so the digest then covers the whole
/// content.
fn fingerprint(finding: &Finding) -> Digest {
    let mut parts =
        vec![finding.full_path().into_owned(), finding.namespace.clone().into(), finding.rule.clone().into()];
    if finding.matches.is_empty() {
        parts.push(finding.member.as_ref().map_or(finding.sha256, |member| member.sha256).as_bytes().to_vec());
    }
    for found in &finding.matches {
        let position = [found.offset.to_le_bytes(), found.length.to_le_bytes()].concat();
        parts.extend([found.pattern.clone().into(), position, found.data.clone()]);
    }
    Digest::of_parts(parts.iter().map(Vec::as_slice))
}

#[cfg(test)]
mod tests {
    use types::SuppressionTarget;

    use super::*;

    #[test]
    fn suppressed_finding_does_not_make_the_next_one_a_repeat() {
        let bytes = std::fs::read(testkit::package_path("../findings/testdata/findings-67ba489.parquet")).unwrap();
        let old = [findings::decode(bytes.into()).unwrap().remove(0)];
        let files = BTreeSet::from([old[0].file]);
        let reported =
            |sha256| reported_fingerprints(&old, &files, &Matcher::of_target(SuppressionTarget::Hash(sha256))).len();
        assert_eq!([Digest::of(b"another file"), old[0].sha256].map(reported), [1, 0]);
    }
}
