//! Step 4: the feed gets a new rule, which finds a file that the first scan reported as clean.

use anyhow::{Context as _, Result, ensure};
use cli::{
    commands::rules,
    render::{elapsed, plural},
};
use client::names::has_name;
use findings::Finding;
use protocol::v1;
use tokio::time::Instant;

use super::{Demo, all_caught_up};
use crate::demo::{feed, inbox, progress::during, results, story};

impl Demo<'_> {
    /// Updates the feed. `before` has the findings from before the update.
    pub(super) async fn new_rule(&mut self, before: &[Finding]) -> Result<()> {
        self.heading(4, "New rule: the feed is updated, and only its new rule runs on the existing files")?;
        let started = Instant::now();
        let revision = during(self.out, &"polling the feed", Box::pin(self.feed.update(self.cluster))).await?;
        self.wait_for_version(feed::RULESET, revision.version).await?;
        let duration = elapsed(started.elapsed());

        let after = inbox::all_findings(self.cluster).await?;
        let found = inbox::added(before, &after);
        let old_file = found.iter().find(|finding| inbox::is_in(finding, story::OLD_WEB_SHELL));
        let old_file = old_file.with_context(|| format!("the new rule did not match {}", story::OLD_WEB_SHELL))?;
        let (version, findings) = (revision.version, plural(found.len() as u64, "new finding"));
        let age = plural(self.story.age_in_days(story::OLD_WEB_SHELL)?, "day");
        self.print(format!(
            "version {version} has {findings} after {duration}, in a file that is {age} old and looked clean:"
        ))?;
        results::print_finding(old_file, self.out)?;
        self.push_next_versions().await
    }

    /// Pushes the newer versions of rulesets that the directory of `--examples` has.
    async fn push_next_versions(&mut self) -> Result<()> {
        for (name, artifact) in self.compile(self.examples.next_versions()?).await? {
            let started = Instant::now();
            let pushed = rules::put(self.cluster, &name, &artifact).await?;
            ensure!(pushed.created, "the next version of {name} has the same sources as the previous one");
            let number = pushed.version.as_ref().context("the new version has no number")?.number;
            self.wait_for_version(name.as_str(), number).await?;
            let reuse = rules::describe_reuse(&pushed, &artifact);
            self.print(format!("{name} version {number}: {reuse}; the rescan took {}", elapsed(started.elapsed())))?;
        }
        Ok(())
    }

    /// Waits until a version of a ruleset has scanned all files, and checks its receipts.
    async fn wait_for_version(&mut self, ruleset: &str, number: u32) -> Result<()> {
        let version = |hunt: &v1::Hunt| Some(hunt.version.as_ref()?.version.as_ref()?.number);
        let is_done =
            |hunts: &[v1::Hunt]| all_caught_up(hunts) && hunts.iter().all(|hunt| version(hunt) == Some(number));
        let hunts = self.follow(|hunt| has_name(hunt.ruleset.as_ref(), ruleset), is_done).await?;
        results::check_receipts(&hunts)
    }
}
