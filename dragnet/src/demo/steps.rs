//! The steps of the demo, in order.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::{Arc, mpsc::Receiver},
};

use ::dataset::VersionId;
use anyhow::{Context as _, Result, bail};
use cli::{
    commands::{corpus, rules},
    render::{Out, Progress, bytes, count, elapsed, plural, rate},
};
use client::{
    Cluster,
    default_severity::SeverityChange,
    findings::{Filter, Glob},
    receipt::is_caught_up,
};
use futures::future::try_join_all;
use protocol::v1;
use tokio::time::Instant;
use types::{Name, RulesetArtifact};

use super::{
    alerts::Webhook,
    corpus_dirs::{self, Amount, CorpusDir, DirSelection},
    failover,
    inputs::{self, EICAR_FILE, ENCRYPTED_ZIP_FILE, Examples, LATE_UNPACKAGED_FILE, UNPACKAGED_FILE},
    memory::MemoryTracker,
    package_dataset::{self, Dataset, Lookups},
    packages::{self, HashProgress, Packages},
    progress::{during, during_blocking, follow},
    results::{self, FindingsSummary},
    scope, sweep,
};
use crate::up::{ChosenPorts, cluster::LocalCluster, kv::KvConfig, layout::Layout, web::LocalWeb};

const STEPS: usize = 5;
const INCOMING: &str = "incoming";
const SWEEP: &str = "demo-sweep";
/// Progress of the sweep, in thousandths of the total bytes, at which the demo kills the leader.
///
/// The kill comes early so that the leader still has work to assign. The worker may receive its last job well before
/// the sweep ends.
const KILL_AT_PER_MILLE: u64 = 250;
/// Minimum amount of data for [`KILL_AT_PER_MILLE`]. A smaller sweep could finish before its progress is seen, so the
/// demo kills the leader as soon as it starts.
const LONG_SWEEP: Amount = Amount { files: 5_000, bytes: 1 << 30 };

/// The state that the steps share.
pub(super) struct Demo<'a> {
    pub(super) out: &'a mut Out,
    pub(super) cluster: &'a Cluster,
    pub(super) examples: &'a Examples,
    pub(super) dir_selection: DirSelection,
    pub(super) chosen_ports: ChosenPorts,
    pub(super) memory: &'a MemoryTracker,
    /// Notices about processes that exited and were restarted.
    pub(super) notices: Receiver<String>,
    pub(super) started: Instant,
}

impl Demo<'_> {
    pub(super) async fn run(&mut self, local: &mut LocalCluster, web: &LocalWeb) -> Result<()> {
        let dirs = self.select_files(&local.config().layout).await?;
        self.heading(1, "Hunt: start a cluster, and scan the files with the example rules")?;
        let dataset = self.build_dataset(local, &dirs).await?;
        self.start(local, web, dataset.as_ref().map(|(_, version)| *version)).await?;
        let dataset = dataset.map(|(dataset, _)| dataset);
        let memory = self.memory;
        let local = &*local;
        tokio::select! {
            result = Box::pin(self.run_hunts(local, &dirs, dataset.as_ref())) => result,
            () = memory.watch(local) => bail!("memory sampling stopped unexpectedly"),
            error = local.failed() => Err(error),
        }
    }

    async fn run_hunts(&mut self, local: &LocalCluster, dirs: &[CorpusDir], dataset: Option<&Dataset>) -> Result<()> {
        let root = local.config().layout.root();
        let incoming = root.join(INCOMING);
        self.add_corpora(&incoming, dirs, dataset.is_some()).await?;
        let rules = self.push_rules().await?;
        let hunts = self.first_scan(&rules).await?;
        self.show_results(&hunts, dataset, root).await?;
        self.next_versions().await?;
        Box::pin(self.new_files(&incoming)).await?;
        Box::pin(self.sweep_with_failover(local, dirs, dataset)).await?;
        self.print_summary(root)
    }

    fn heading(&mut self, step: usize, title: &str) -> Result<()> {
        self.out.line(format!("\n━━ {step}/{STEPS}  {title}"))?;
        self.out.flush()
    }

    fn print(&mut self, text: impl std::fmt::Display) -> Result<()> {
        self.out.line(format!("  {text}"))?;
        self.out.flush()
    }

    fn is_sample(&self) -> bool {
        self.dir_selection == DirSelection::Sample
    }

    async fn select_files(&mut self, layout: &Layout) -> Result<Vec<CorpusDir>> {
        let (selection, sample_dir) = (self.dir_selection.clone(), layout.root().join("sample"));
        let status = if self.is_sample() { "copying a sample of this machine's files" } else { "counting the files" };
        let dirs = during_blocking(self.out, &status, move || selection.resolve(&sample_dir)).await?;
        if self.is_sample() {
            self.out.line(format!("This is not a full scan, but a sample of /usr: {}.", scope::share(&dirs)))?;
        } else {
            let size: Amount = dirs.iter().map(|dir| dir.scanned).sum();
            self.out.line(format!("Your directories have {}, {}.", plural(size.files, "file"), bytes(size.bytes)))?;
        }
        Ok(dirs)
    }

    /// Builds the dataset and configures the cluster to serve it. Returns `None` if there is no package data.
    async fn build_dataset(
        &mut self,
        local: &mut LocalCluster,
        dirs: &[CorpusDir],
    ) -> Result<Option<(Dataset, VersionId)>> {
        if !packages::has_dpkg() {
            return Ok(None);
        }
        let paths: BTreeSet<_> = dirs.iter().flat_map(|dir| &dir.originals).cloned().collect();
        let progress = Arc::new(HashProgress::default());
        let shared = Arc::clone(&progress);
        let packages = during_blocking(self.out, &progress, move || Packages::read(&paths, &shared)).await?;
        if packages.files == 0 {
            return Ok(None);
        }
        let dataset = Dataset::new(&local.config().layout, packages)?;
        let version = during(self.out, &"building the dataset", Box::pin(dataset.build(false, true))).await?;
        let mut settings = local.config().settings.clone();
        settings =
            settings.with_datasets(vec![dataset.url().to_owned()], Vec::new(), Some(package_dataset::SHARDS), false);
        let kv = KvConfig::from_settings(&settings, self.chosen_ports).await?.with_own_shards();
        local.set_datasets(settings, kv);
        Ok(Some((dataset, version)))
    }

    async fn start(&mut self, local: &mut LocalCluster, web: &LocalWeb, version: Option<VersionId>) -> Result<()> {
        let started = Instant::now();
        during(self.out, &"starting the processes", Box::pin(local.start())).await?;
        let config = local.config();
        let scanners = plural(config.scanners as u64, "scanner");
        self.print(format!("3 orchestrators and a worker with {scanners} started in {}", elapsed(started.elapsed())))?;
        if let Some(access) = web.access(&config.layout) {
            self.print(format!("web UI: {}", access.login_link))?;
        }
        if let Some(version) = version {
            self.wait_until_served(local, version).await?;
        }
        Ok(())
    }

    async fn wait_until_served(&mut self, local: &LocalCluster, version: VersionId) -> Result<()> {
        let served = package_dataset::wait_until_served(&local.config().kv, version);
        during(self.out, &"the key-value servers are loading the dataset", Box::pin(served)).await
    }

    async fn add_corpora(&self, incoming: &Path, dirs: &[CorpusDir], has_dataset: bool) -> Result<()> {
        inputs::write_samples(incoming, &self.examples.samples()?)?;
        for (dir, name) in dirs.iter().zip(corpus_dirs::names(dirs, &[INCOMING])) {
            self.add_corpus(&name, &dir.path, 30_000, has_dataset).await?;
        }
        self.add_corpus(INCOMING, incoming, 1_000, has_dataset).await
    }

    async fn add_corpus(&self, name: &str, dir: &Path, listing_interval_ms: u64, has_dataset: bool) -> Result<()> {
        let name: Name =
            name.parse().with_context(|| format!("failed to derive a corpus name from {}", dir.display()))?;
        let request = v1::PutCorpusRequest {
            key: Some(self.cluster.key(&name)),
            url: corpus::file_url(dir)?,
            max_file_bytes: 0,
            listing_interval_ms,
            datasets: if has_dataset { vec![package_dataset::NAME.to_owned()] } else { Vec::new() },
            ..v1::PutCorpusRequest::default()
        };
        self.cluster.put_corpus(request).await?;
        Ok(())
    }

    /// Pushes the example rulesets, and returns their size, as in `139 rules in 12 rulesets`.
    async fn push_rules(&mut self) -> Result<String> {
        let compiled = self.compile(self.examples.rulesets()?).await?;
        if compiled.is_empty() {
            bail!("there are no example rulesets");
        }
        // Push concurrently, so that the worker reads each file once for all rulesets.
        let cluster = self.cluster;
        let pushes = compiled.iter().map(|(name, artifact)| {
            rules::put(cluster, name, artifact, &[], rules::Priority::Sweep, false, SeverityChange::Keep)
        });
        during(self.out, &"pushing the rules", Box::pin(try_join_all(pushes))).await?;
        let total: u64 = compiled.iter().map(|(_, artifact)| rules::rule_count(artifact)).sum();
        Ok(format!("{} in {}", plural(total, "rule"), plural(compiled.len() as u64, "ruleset")))
    }

    /// Compiles the ruleset in each directory.
    async fn compile(&mut self, dirs: Vec<PathBuf>) -> Result<Vec<(Name, RulesetArtifact)>> {
        let compile = |dir: &PathBuf| {
            anyhow::Ok((rules::default_name(dir)?, rules::compile(dir, &rules::Options::default(), false)?))
        };
        during_blocking(self.out, &"compiling the rules", move || dirs.iter().map(compile).collect()).await
    }

    async fn first_scan(&mut self, rules: &str) -> Result<Vec<v1::Hunt>> {
        let started = Instant::now();
        let hunts = self.follow(|_| true, all_caught_up).await?;
        let duration = started.elapsed();
        let corpora = self.cluster.corpora().await?;
        let files: u64 = corpora.iter().map(|corpus| corpus.files).sum();
        let size: u64 = corpora.iter().map(|corpus| corpus.bytes).sum();
        let speed = rate(size, duration);
        self.print(format!("{rules} scanned {} in {}, at {speed}", plural(files, "file"), elapsed(duration)))?;
        if let Some(caveat) = scope::speed_caveat() {
            self.print(caveat)?;
        }
        Ok(hunts)
    }

    async fn show_results(&mut self, hunts: &[v1::Hunt], dataset: Option<&Dataset>, root: &Path) -> Result<()> {
        self.heading(2, &format!("Findings: the demo put harmless test files in {INCOMING}/"))?;
        let found = self.read_findings(&Filter::default()).await?;
        found.print(root, self.out)?;
        if !found.incoming.contains_key(EICAR_FILE) {
            bail!("no rule matched the EICAR test file in {INCOMING}");
        }
        let Some(in_zip) = found.incoming.get(ENCRYPTED_ZIP_FILE).filter(|finding| finding.member.is_some()) else {
            bail!("no rule matched the EICAR test file inside {ENCRYPTED_ZIP_FILE} in {INCOMING}");
        };
        self.print("archives are scanned too; this one was opened with the password `infected`:")?;
        results::print_finding(in_zip, 1, root, self.out)?;
        match dataset {
            Some(dataset) => self.show_packaged(&found, dataset.packages(), root)?,
            None => self.print("NOT SHOWN: datasets, because no dpkg database lists these files")?,
        }
        self.print(results::sum_receipts(hunts)?)
    }

    /// Prints how the dataset enriched the findings. Fails if a lookup failed.
    fn show_packaged(&mut self, found: &FindingsSummary, packages: &Packages, root: &Path) -> Result<()> {
        let FindingsSummary { in_dataset, unavailable, .. } = *found;
        // Directories chosen by the user may have no findings.
        if (in_dataset == 0 && self.is_sample()) || unavailable > 0 {
            bail!("{in_dataset} findings have package data, and the lookup failed for {unavailable} findings");
        }
        self.print(format!(
            "a dataset lists {} of {}; they have {}",
            plural(packages.files, "unmodified file"),
            plural(packages.packages as u64, "package"),
            plural(in_dataset, "finding")
        ))?;
        match &found.first_in_dataset {
            Some(finding) => results::print_finding(finding, 1, root, self.out),
            None => Ok(()),
        }
    }

    async fn read_findings(&mut self, filter: &Filter) -> Result<FindingsSummary> {
        during(self.out, &"reading the findings", Box::pin(FindingsSummary::read(self.cluster, filter))).await
    }

    /// Pushes updated versions of the example rulesets, which triggers incremental rescans.
    async fn next_versions(&mut self) -> Result<()> {
        self.heading(3, "Rule change: only the new rules run")?;
        for (name, artifact) in self.compile(self.examples.next_versions()?).await? {
            let started = Instant::now();
            let pushed =
                rules::put(self.cluster, &name, &artifact, &[], rules::Priority::Sweep, false, SeverityChange::Keep)
                    .await?;
            let number = pushed.version.as_ref().map_or(0, |version| version.number);
            if !pushed.created {
                bail!("the next version of {name} has the same sources as the previous one");
            }
            let hunts = self
                .follow(
                    |hunt| has_ruleset(hunt, name.as_str()),
                    |hunts| all_caught_up(hunts) && all_at_version(hunts, number),
                )
                .await?;
            results::check_receipts(&hunts)?;
            let reuse = rules::describe_reuse(&pushed, &artifact);
            self.print(format!("{name} version {number}: {reuse}; the rescan took {}", elapsed(started.elapsed())))?;
        }
        Ok(())
    }

    async fn new_files(&mut self, incoming: &Path) -> Result<()> {
        self.heading(4, "New files: hunts scan them as they arrive, and a webhook receives the findings")?;
        let webhook = Webhook::add(self.cluster, INCOMING).await?;
        let findings = |hunts: &[v1::Hunt]| -> u64 {
            hunts.iter().filter(|hunt| in_corpus(hunt, INCOMING)).map(|hunt| hunt.findings).sum()
        };
        let old_findings = findings(&self.cluster.hunts(false).await?);
        let corpora = self.cluster.corpora().await?;
        let is_incoming = |corpus: &&v1::Corpus| corpus.key.as_ref().is_some_and(|key| key.name == INCOMING);
        let before = corpora.iter().find(is_incoming).context("the corpus incoming is missing")?.files;
        let samples: Vec<PathBuf> = self.examples.samples()?;
        let added = inputs::add_new_files(incoming, &samples)?;
        let started = Instant::now();
        let expected = before + added;
        let all_scanned =
            |hunts: &[v1::Hunt]| hunts.iter().all(|hunt| hunt.stored_files >= expected && hunt.pending_files == 0);
        let hunts = self.follow(|hunt| in_corpus(hunt, INCOMING), all_scanned).await?;
        let duration = elapsed(started.elapsed());
        self.print(format!("{} added to {INCOMING}/ were all scanned after {duration}", plural(added, "file")))?;
        webhook.receive(findings(&hunts).saturating_sub(old_findings), self.cluster, self.out).await
    }

    async fn sweep_with_failover(
        &mut self,
        local: &LocalCluster,
        dirs: &[CorpusDir],
        dataset: Option<&Dataset>,
    ) -> Result<()> {
        let also = if dataset.is_some() { " and replace the dataset" } else { "" };
        self.heading(5, &format!("Failover: kill the leader{also} during a sweep with new rules"))?;
        let next = match dataset {
            Some(dataset) => {
                let version = during(self.out, &"building the dataset", Box::pin(dataset.build(true, false))).await?;
                Some((dataset, version))
            }
            None => None,
        };
        let dir = local.config().layout.root().join(SWEEP);
        sweep::write(&dir, dataset.is_some())?;
        let artifact = rules::compile(&dir, &rules::Options::default(), false)?;
        let before = match next {
            Some(_) => Some(package_dataset::lookups(&local.config().kv).await?),
            None => None,
        };
        let started = Instant::now();
        let name: Name = SWEEP.parse().context("invalid ruleset name")?;
        rules::put(self.cluster, &name, &artifact, &[], rules::Priority::Sweep, false, SeverityChange::Keep).await?;
        let size: Amount = dirs.iter().map(|dir| dir.scanned).sum();
        let kill_at = if size.contains(LONG_SWEEP) { KILL_AT_PER_MILLE } else { 0 };
        let far_enough = |hunts: &[v1::Hunt]| all_caught_up(hunts) || Progress::sum(hunts).per_mille() >= kill_at;
        let hunts = self.follow(|hunt| has_ruleset(hunt, SWEEP), far_enough).await?;
        if all_caught_up(&hunts) {
            bail!("the sweep finished before the leader could be killed; the demo needs more files");
        }
        if let Some((dataset, version)) = next {
            dataset.announce(version).await?;
        }
        let failover = failover::kill_leader(local, self.out).await?;
        let mut expected_files = incoming_files(&hunts);
        if let Some((_, version)) = next {
            self.follow_switch(local, version).await?;
            expected_files += 1;
        }
        let is_done = |hunts: &[v1::Hunt]| all_caught_up(hunts) && incoming_files(hunts) >= expected_files;
        let hunts = self.follow(|hunt| has_ruleset(hunt, SWEEP), is_done).await?;
        let receipts = results::sum_receipts(&hunts)?;
        self.print(format!("the sweep finished after {} with nothing lost", elapsed(started.elapsed())))?;
        self.print(receipts)?;
        if let (Some(before), Some((_, version))) = (before, next) {
            self.check_lookups(local, before).await?;
            self.show_unpackaged(version).await?;
        }
        let rejoined = Box::pin(failover::wait_for_rejoin(local, &failover));
        let rejoined = during(self.out, &"the killed orchestrator is catching up", rejoined).await?;
        self.print(rejoined)
    }

    /// Waits until the servers have switched to `version`, and then adds a file. A short sweep may have looked up all
    /// its other files before the switch.
    async fn follow_switch(&mut self, local: &LocalCluster, version: VersionId) -> Result<()> {
        self.wait_until_served(local, version).await?;
        inputs::add_unpackaged(&local.config().layout.root().join(INCOMING))
    }

    /// Counts the unpackaged programs that the sweep found. Fails if the findings omit a sample program or
    /// include a file from a package, or if none of them was looked up in `version`.
    async fn show_unpackaged(&mut self, version: VersionId) -> Result<()> {
        let ruleset: Name = SWEEP.parse().context("invalid ruleset name")?;
        let rule: Glob = sweep::UNPACKAGED_RULE_NAME.parse()?;
        let selection = Filter { ruleset: Some(ruleset), rule: Some(rule), ..Filter::default() };
        let found = self.read_findings(&selection).await?;
        let programs = plural(found.findings, "program");
        self.print(format!("a rule that uses the dataset matched {programs} not from any package"))?;
        let samples = [UNPACKAGED_FILE, LATE_UNPACKAGED_FILE];
        if let Some(missed) = samples.into_iter().find(|name| !found.incoming.contains_key(*name)) {
            bail!("{missed} in {INCOMING} is not from a package, but {} did not match it", sweep::UNPACKAGED_RULE_NAME);
        }
        if !found.versions.contains(&version.to_string()) {
            bail!("no finding of the sweep was looked up in {} {version}", package_dataset::NAME);
        }
        if found.in_dataset > 0 || found.unavailable > 0 {
            bail!(
                "{} matched {} files that are in the dataset, and {} whose lookup failed",
                sweep::UNPACKAGED_RULE_NAME,
                found.in_dataset,
                found.unavailable
            );
        }
        Ok(())
    }

    /// Checks that no dataset lookup failed before or after the switch to the new dataset version.
    async fn check_lookups(&mut self, local: &LocalCluster, before: Lookups) -> Result<()> {
        let Lookups { lookups, hits, unavailable } = package_dataset::lookups(&local.config().kv).await?;
        let since = lookups - before.lookups;
        if unavailable > 0 || hits == 0 || since == 0 {
            bail!(
                "unexpected lookup counts: {lookups} in total, {hits} hits, {unavailable} failed, {since} in the sweep"
            );
        }
        self.print(format!("the dataset switched to version 2, and none of {} lookups failed", count(since)))
    }

    fn print_summary(&mut self, root: &Path) -> Result<()> {
        let duration = elapsed(self.started.elapsed());
        self.out.line(format!("\n━━ Done in {duration}, with at most {} of memory", bytes(self.memory.total())))?;
        if self.is_sample() {
            self.print(format!("Scan everything in /usr:    {}", scope::SCAN_EVERYTHING))?;
        }
        self.print("Start your own cluster:     dragnet up")?;
        self.print(format!("Restart the demo's cluster: dragnet up --dir '{}'", root.display()))
    }

    async fn follow(
        &mut self,
        filter: impl Fn(&v1::Hunt) -> bool,
        done: impl Fn(&[v1::Hunt]) -> bool,
    ) -> Result<Vec<v1::Hunt>> {
        follow(self.cluster, self.out, &self.notices, filter, done).await
    }
}

/// Returns the number of files in the corpus `incoming`.
fn incoming_files(hunts: &[v1::Hunt]) -> u64 {
    hunts.iter().find(|hunt| in_corpus(hunt, INCOMING)).map_or(0, |hunt| hunt.stored_files)
}

fn all_caught_up(hunts: &[v1::Hunt]) -> bool {
    hunts.iter().all(is_caught_up)
}

fn all_at_version(hunts: &[v1::Hunt], number: u32) -> bool {
    let version = |hunt: &v1::Hunt| Some(hunt.version.as_ref()?.version.as_ref()?.number);
    hunts.iter().all(|hunt| version(hunt) == Some(number))
}

fn has_ruleset(hunt: &v1::Hunt, name: &str) -> bool {
    hunt.ruleset.as_ref().is_some_and(|key| key.name == name)
}

fn in_corpus(hunt: &v1::Hunt, name: &str) -> bool {
    hunt.corpus.as_ref().is_some_and(|key| key.name == name)
}
