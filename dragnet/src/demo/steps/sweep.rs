//! Step 6: kills the leader and replaces the dataset of packages while a query searches every file.
//!
//! The matches of a query stay out of the inbox, and send no alerts.

use std::{cell::Cell, fmt};

use ::dataset::VersionId;
use anyhow::{Result, bail, ensure};
use cli::{
    commands::rules,
    render::{bytes, count, elapsed, plural},
};
use client::{
    Cluster,
    queries::{MatchReader, Naming, Query, QueryCounts, QueryState},
};
use findings::Finding;
use tokio::time::{Instant, sleep};
use types::Name;

use super::{Demo, POLL_INTERVAL};
use crate::{
    demo::{
        corpus_dirs::{Amount, CorpusDir},
        datasets::{self, Lookups},
        failover, inbox,
        package_dataset::{self, PackageDataset},
        progress::during,
        story, survey,
    },
    up::cluster::LocalCluster,
};

/// Progress of the query, in percent of the stored bytes, at which the demo kills the leader.
///
/// The kill comes early so that the leader still has work to assign. The worker may receive its last job well before
/// the query ends.
const KILL_AT_PERCENT: u64 = 25;
/// Minimum amount of data for [`KILL_AT_PERCENT`]. A smaller query could finish before its progress is seen, so the
/// demo kills the leader as soon as it starts.
const LONG_SWEEP: Amount = Amount { files: 5_000, bytes: 1 << 30 };

impl Demo<'_> {
    /// Runs the query and the failover. Returns the dataset's new version.
    pub(super) async fn sweep_with_failover(
        &mut self,
        local: &LocalCluster,
        dirs: &[CorpusDir],
        packages: Option<&PackageDataset>,
    ) -> Result<Option<VersionId>> {
        let also = if packages.is_some() { " and replace a dataset" } else { "" };
        self.heading(6, &format!("Failover: kill the leader{also} while a query searches every file"))?;
        let mut switch = None;
        if let Some(packages) = packages {
            let version = during(self.out, &"building the dataset", Box::pin(packages.build(2))).await?;
            switch = Some((&packages.dataset, version, datasets::lookups(&local.config().kv).await?));
        }

        let started = Instant::now();
        let name = self.start_query(local, dirs, packages.is_some()).await?;
        if let Some((dataset, version, _)) = switch {
            dataset.announce(version).await?;
        }
        let failover = failover::kill_leader(local, self.out).await?;
        self.print_notices()?;
        self.finish_query(&name, started).await?;
        if let Some((_, version, before)) = switch {
            self.wait_until_served(local, package_dataset::NAME, version).await?;
            self.check_lookups(local, before).await?;
            self.show_unpackaged(&name).await?;
        }

        let rejoined = Box::pin(failover::wait_for_rejoin(local, &failover));
        let rejoined = during(self.out, &"the killed orchestrator is catching up", rejoined).await?;
        self.print(rejoined)?;
        Ok(switch.map(|(_, version, _)| version))
    }

    /// Searches the files that have arrived since the query ended, so that its answer has no gap.
    pub(super) async fn refresh_query(&mut self) -> Result<()> {
        let name = survey::NAME.parse()?;
        self.cluster.refresh_query(&name).await?;
        self.follow_query(&name, |_| false).await?;
        Ok(())
    }

    /// Starts the query, and returns its name when it is time to kill the leader.
    async fn start_query(&mut self, local: &LocalCluster, dirs: &[CorpusDir], has_dataset: bool) -> Result<Name> {
        let dir = local.config().layout.root().join(survey::NAME);
        survey::write(&dir, has_dataset)?;
        let artifact = authoring::push::encode(&rules::compile(&dir, &rules::Options::default(), false)?);
        let mut query = self.cluster.start_query(Naming::Exact(survey::NAME.parse()?), artifact, Vec::new()).await?;
        let size: Amount = dirs.iter().map(|dir| dir.scanned).sum();
        if size.contains(LONG_SWEEP) {
            let is_far_enough = |counts: QueryCounts| counts.scanned_bytes * 100 >= counts.bytes * KILL_AT_PERCENT;
            query = self.follow_query(&query.name, is_far_enough).await?;
        }
        if query.state != QueryState::Running {
            bail!("the query finished before the leader could be killed; the demo needs more files");
        }
        Ok(query.name)
    }

    /// Waits for the end of the query. Fails unless it accounts for every stored file.
    async fn finish_query(&mut self, name: &Name, started: Instant) -> Result<()> {
        let Query { counts, .. } = self.follow_query(name, |_| false).await?;
        let duration = elapsed(started.elapsed());
        let searched = counts.searched_files().saturating_sub(counts.unscanned_files);
        ensure!(counts.pending_files == 0, "the query ended with {}", plural(counts.pending_files, "pending file"));
        let files = plural(counts.files, "file");
        self.print(format!("the query searched {} of {files} in {duration}", count(searched)))
    }

    /// Shows the progress of a query until it ends, or until `is_far_enough` returns true.
    async fn follow_query(&mut self, name: &Name, is_far_enough: fn(QueryCounts) -> bool) -> Result<Query> {
        let cluster = self.cluster;
        let progress = QueryProgress::default();
        let wait = async {
            loop {
                let query = cluster.query(name).await?;
                if query.state != QueryState::Running || is_far_enough(query.counts) {
                    return Ok(query);
                }
                progress.0.set(query.counts);
                sleep(POLL_INTERVAL).await;
            }
        };
        during(self.out, &progress, Box::pin(wait)).await
    }

    /// Checks that no dataset lookup failed before or after the switch to the new dataset version.
    async fn check_lookups(&mut self, local: &LocalCluster, before: Lookups) -> Result<()> {
        let Lookups { lookups, hits, unavailable } = datasets::lookups(&local.config().kv).await?;
        let since = lookups - before.lookups;
        if unavailable > 0 || hits == 0 || since == 0 {
            bail!(
                "unexpected lookup counts: {lookups} in total, {hits} hits, {unavailable} failed, {since} in the query"
            );
        }
        self.print(format!("the packages switched to version 2, and none of {} lookups failed", count(since)))
    }

    /// Counts the unpackaged programs that the query found. Fails if they omit the implant, or include a file from a
    /// package.
    async fn show_unpackaged(&mut self, name: &Name) -> Result<()> {
        let rule = survey::UNPACKAGED_RULE_NAME;
        let mut found = read_matches(self.cluster, name).await?;
        found.retain(|finding| finding.rule == rule);
        let has_implant = found.iter().any(|finding| inbox::is_in(finding, story::IMPLANT));
        ensure!(has_implant, "{} is not from a package, but {rule} did not match it", story::IMPLANT);
        let packaged = found.iter().filter(|finding| inbox::is_packaged(finding)).count();
        ensure!(packaged == 0, "{rule} matched {} from packages", plural(packaged as u64, "file"));
        let programs = match found.len() as u64 - 1 {
            0 => "only the implant".to_owned(),
            others => format!("the implant and {}", plural(others, "other program")),
        };
        self.print(format!("a rule that uses the dataset found programs from no package: {programs}"))
    }
}

/// The latest totals of a running query.
#[derive(Default)]
struct QueryProgress(Cell<QueryCounts>);

impl fmt::Display for QueryProgress {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = self.0.get();
        let files = format!("{}/{} files", count(counts.searched_files()), count(counts.files));
        write!(formatter, "searching: {files}  {} of {}", bytes(counts.scanned_bytes), bytes(counts.bytes))
    }
}

async fn read_matches(cluster: &Cluster, name: &Name) -> Result<Vec<Finding>> {
    let mut reader = MatchReader::new(name);
    reader.list(cluster).await?;
    let mut findings = Vec::new();
    while let Some(matches) = reader.next(cluster).await? {
        findings.extend(matches.into_iter().map(|found| found.finding));
    }
    ensure!(reader.lost() == 0, "{} matches of the query could not be read", reader.lost());
    Ok(findings)
}
