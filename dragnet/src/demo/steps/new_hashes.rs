//! Step 5: the list of bad hashes gets a new version, which starts one finding and ends another.

use ::dataset::VersionId;
use anyhow::{Context as _, Result, bail, ensure};
use cli::render::{count, elapsed, plural};
use client::{Cluster, names::has_name};
use findings::Finding;
use protocol::v1;
use tokio::time::{Instant, sleep};

use super::{Demo, POLL_INTERVAL, all_caught_up};
use crate::demo::{bad_hashes, datasets::Dataset, inbox, progress::during, results, story};

impl Demo<'_> {
    pub(super) async fn new_hashes(&mut self, dataset: &Dataset) -> Result<()> {
        self.heading(5, "New hashes: a list of bad hashes is updated, and applies to the existing files")?;
        let before = inbox::all_findings(self.cluster).await?;
        let publish = bad_hashes::publish(dataset, 2, self.story, story::KEY_COLLECTOR);
        let version = during(self.out, &"building the dataset", Box::pin(publish)).await?;
        let started = Instant::now();
        let checked = Box::pin(wait_for_change(self.cluster, version));
        let change = during(self.out, &"looking up the stored hashes", checked).await?;
        let hunts = self.follow(|hunt| has_name(hunt.ruleset.as_ref(), bad_hashes::RULESET), all_caught_up).await?;
        results::check_receipts(&hunts)?;
        let duration = elapsed(started.elapsed());

        let after = inbox::all_findings(self.cluster).await?;
        check_only_finding(inbox::added(&before, &after), story::KEY_COLLECTOR)?;
        check_only_finding(inbox::added(&after, &before), story::SUPPORT_TOOL)?;
        let changed = count(change.changed_files);
        let stored = plural(hunts.iter().map(|hunt| hunt.stored_files).sum(), "file");
        self.print(format!("version 2 took effect after {duration}, and {changed} of {stored} were scanned again:"))?;
        self.print(format!("  started    {}, which no rule matches", story::KEY_COLLECTOR))?;
        self.print(format!("  ended      {}, which was listed by mistake", story::SUPPORT_TOOL))
    }
}

/// Waits until the hunts of the story's corpus have followed `version`, and returns its effects.
async fn wait_for_change(cluster: &Cluster, version: VersionId) -> Result<v1::DatasetChange> {
    let version = version.to_string();
    loop {
        let mut corpora = cluster.corpora().await?.into_iter();
        let corpus = corpora.find(|corpus| has_name(corpus.key.as_ref(), story::CORPUS));
        let state = corpus.context("the hosts' corpus is missing")?.dataset_state;
        if let Some(change) = state.and_then(|state| state.last_change)
            && change.versions.iter().any(|changed| changed.to == version)
            && !change.is_running
        {
            return Ok(change);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Fails unless the list of bad hashes has exactly one of `findings`, in the file at `path`.
fn check_only_finding(mut findings: Vec<&Finding>, path: &str) -> Result<()> {
    findings.retain(|finding| finding.ruleset == bad_hashes::RULESET);
    let [finding] = findings[..] else {
        bail!("the new version should change the finding in {path}, but changed {}", findings.len());
    };
    ensure!(inbox::is_in(finding, path), "the new version changed a finding in another file than {path}");
    Ok(())
}
