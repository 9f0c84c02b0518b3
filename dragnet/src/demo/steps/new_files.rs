//! Step 7: the intruder returns. The running hunts scan the new files, and their findings cause alerts.

use ::dataset::VersionId;
use anyhow::{Result, ensure};
use cli::render::{elapsed, plural};
use client::names::has_name;
use findings::Finding;
use protocol::v1;
use tokio::time::Instant;
use types::Name;

use super::Demo;
use crate::demo::{inbox, package_dataset, story};

impl Demo<'_> {
    /// Adds the files. `before_alerts` has the findings from before the webhook was connected.
    pub(super) async fn new_files(
        &mut self,
        before_alerts: &[Finding],
        report: &Name,
        dataset_version: Option<VersionId>,
    ) -> Result<()> {
        self.heading(7, "New files: the intruder returns, and a webhook receives the findings")?;
        let before = inbox::all_findings(self.cluster).await?;
        let is_of_story = |hunt: &v1::Hunt| has_name(hunt.corpus.as_ref(), story::CORPUS);
        let hunts = self.cluster.hunts(false).await?;
        let stored = hunts.iter().filter(|hunt| is_of_story(hunt)).map(|hunt| hunt.stored_files).max().unwrap_or(0);
        let added = self.story.write_arriving()?;
        let started = Instant::now();
        let is_scanned = |hunt: &v1::Hunt| hunt.stored_files >= stored + added && hunt.pending_files == 0;
        self.follow(is_of_story, |hunts| hunts.iter().all(is_scanned)).await?;
        self.print(format!("{} scanned after {}", plural(added, "new file"), elapsed(started.elapsed())))?;

        let after = inbox::all_findings(self.cluster).await?;
        if let Some(version) = dataset_version {
            check_dataset_version(&inbox::added(&before, &after), version)?;
        }
        let mut alerting = inbox::added(before_alerts, &after);
        alerting.retain(|finding| finding.corpus == story::CORPUS);
        self.webhook.receive(alerting.len() as u64, self.cluster, self.out).await?;

        let affected = self.refresh_report(report).await?;
        self.print(format!("the report now has {affected}"))?;
        self.refresh_query().await
    }
}

/// Fails unless the story's files among `findings` were looked up in `version`.
fn check_dataset_version(findings: &[&Finding], version: VersionId) -> Result<()> {
    let version = version.to_string();
    for finding in findings.iter().filter(|finding| finding.corpus == story::CORPUS) {
        let is_current = finding.enrichment.iter().any(|enrichment| enrichment.version == version);
        ensure!(is_current, "a new file was not looked up in {} {version}", package_dataset::NAME);
    }
    Ok(())
}
