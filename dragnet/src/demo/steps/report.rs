//! Step 3: checks the hosts for the indicators of a threat report.

use std::{fs, path::Path};

use anyhow::{Context as _, Result, ensure};
use cli::render::{count, plural};
use client::Cluster;
use reports::{Extent, Grade, NewReport, Prepared, ReportAnswer, ReportDraft};
use tokio::time::sleep;
use types::Name;

use super::{Demo, POLL_INTERVAL};
use crate::demo::{
    progress::{during, during_blocking},
    story,
};

const TITLE: &str = "Tin Lantern";
const FILE_NAME: &str = "advisory.txt";

impl Demo<'_> {
    /// Writes the report to `root`, adds it, and prints its answer. Returns its name.
    pub(super) async fn check_report(&mut self, root: &Path) -> Result<Name> {
        self.heading(3, &format!("Threat report: which hosts have the indicators of \"{TITLE}\"?"))?;
        let text = self.story.advisory()?;
        let path = root.join(FILE_NAME);
        fs::write(&path, &text).with_context(|| format!("failed to write {}", path.display()))?;
        self.print(format!("the report is {}", path.display()))?;
        let prepared = during_blocking(self.out, &"reading the report", move || prepare(text)).await?;
        let name = reports::create(self.cluster, prepared).await?.name;
        let answer = during(self.out, &"searching the hosts", Box::pin(wait_for_answer(self.cluster, &name))).await?;
        let (seen, not_seen) = (plural(answer.counts.seen, "indicator"), count(answer.counts.not_seen));
        self.print(format!("{seen} seen and {not_seen} not seen; {}", affected_hosts(&answer)))?;
        Ok(name)
    }

    /// Searches the files that have arrived since the report was added. Returns a list of the affected hosts.
    pub(super) async fn refresh_report(&mut self, name: &Name) -> Result<String> {
        reports::refresh(self.cluster, name).await?;
        let answer = during(self.out, &"refreshing the report", Box::pin(wait_for_answer(self.cluster, name))).await?;
        Ok(affected_hosts(&answer))
    }
}

/// Reads a report's indicators, as `dragnet report add` does. Blocks.
fn prepare(text: String) -> Result<Prepared> {
    let document = scanner::document::read(FILE_NAME, text.into_bytes(), reports::LIMITS)?;
    let ReportDraft { indicators, notes, .. } = ReportDraft::new(&document, None)?;
    let corpora = vec![story::CORPUS.parse()?];
    Ok(reports::prepare(NewReport { title: TITLE.to_owned(), indicators, notes, corpora })?)
}

/// Waits until a report's search has ended. Fails if it has found nothing, or left an indicator unknown.
async fn wait_for_answer(cluster: &Cluster, name: &Name) -> Result<ReportAnswer> {
    while cluster.report(name).await?.searching {
        sleep(POLL_INTERVAL).await;
    }
    let answer = reports::answer(cluster, name, Extent { max_places: 1, is_bounded: false }).await?;
    let (seen, unknown) = (answer.counts.seen, answer.counts.unknown);
    ensure!(seen > 0 && unknown == 0, "the report has {seen} seen and {unknown} unknown indicators");
    Ok(answer)
}

fn affected_hosts(answer: &ReportAnswer) -> String {
    let affected = answer.hosts.iter().filter(|host| host.grade == Grade::Strong);
    let mut names: Vec<_> = affected.map(|host| host.name.as_str()).collect();
    names.sort_unstable();
    format!("{} affected: {}", plural(names.len() as u64, "host"), names.join(", "))
}
