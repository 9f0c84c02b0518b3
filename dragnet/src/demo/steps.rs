//! The steps of the demo, in order.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::{Arc, mpsc::Receiver},
    time::Duration,
};

use ::dataset::VersionId;
use anyhow::{Context as _, Result, bail};
use cli::{
    commands::{corpus, rules},
    render::{self, Out, Progress, bytes, count, elapsed, plural, rate},
};
use client::{
    Cluster,
    default_severity::SeverityChange,
    findings::{Filter, Glob},
    receipt::{Receipt, is_caught_up},
};
use futures::future::try_join_all;
use protocol::v1;
use tokio::time::Instant;
use types::{Name, RulesetArtifact};

use super::{
    alerts::Webhook,
    corpus_dirs::{self, Amount, CorpusDir, DirSelection},
    failover::{self, Failover},
    inputs::{self, EICAR_FILE, ENCRYPTED_ZIP_FILE, Examples, LATE_UNPACKAGED_FILE, UNPACKAGED_FILE},
    memory::MemoryTracker,
    package_dataset::{self, Dataset, Lookups},
    packages::{self, HashProgress, Packages},
    progress::{during, during_blocking, follow},
    results::{self, FindingsSummary},
    scope, sweep,
};
use crate::up::{ChosenPorts, cluster::LocalCluster, kv::KvConfig, layout::Layout, web::LocalWeb};

const STEPS: usize = 9;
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

/// The figures for the final summary.
#[derive(Debug)]
pub(super) struct Summary {
    /// The share of this machine's files, if only a sample was scanned.
    sample: Option<String>,
    files: u64,
    bytes: u64,
    rulesets: usize,
    first_scan: Duration,
    rescan: Option<(String, Duration)>,
    arrival: Duration,
    sweep: Duration,
    dataset: Option<String>,
    findings: u64,
    election: Duration,
    total: Duration,
    memory: Vec<String>,
}

impl Demo<'_> {
    pub(super) async fn run(&mut self, local: &mut LocalCluster, web: &LocalWeb) -> Result<Summary> {
        let dirs = self.select_files(&local.config().layout).await?;
        let dataset = self.build_dataset(local, &dirs).await?;
        self.start(local, web, dataset.as_ref().map(|(_, version)| *version)).await?;
        let dataset = dataset.map(|(dataset, _)| dataset);
        let (memory, local) = (self.memory, &*local);
        tokio::select! {
            summary = Box::pin(self.run_hunts(local, &dirs, dataset.as_ref())) => summary,
            () = memory.watch(local) => bail!("memory sampling stopped unexpectedly"),
            error = local.failed() => Err(error),
        }
    }

    async fn run_hunts(
        &mut self,
        local: &LocalCluster,
        dirs: &[CorpusDir],
        dataset: Option<&Dataset>,
    ) -> Result<Summary> {
        let layout = &local.config().layout;
        let incoming = layout.root().join(INCOMING);
        self.add_corpora(&incoming, dirs, dataset.is_some()).await?;
        let rulesets = self.push_rules().await?;
        let (first, first_scan) = self.first_scan().await?;
        let found = self.show_results(&first, dataset.is_some()).await?;
        let rescan = self.next_versions(&first).await?;
        let arrival = Box::pin(self.new_files(&incoming)).await?;
        let (failover, sweep, switched) = Box::pin(self.sweep_with_failover(local, dirs, dataset)).await?;

        let corpora = self.cluster.corpora().await?;
        let kinds = self.memory.by_program().into_iter();
        let memory = kinds.map(|(kind, (peak, processes))| format!("{kind} {} (x{processes})", bytes(peak)));
        Ok(Summary {
            sample: self.is_sample().then(|| scope::share(dirs)),
            files: corpora.iter().map(|corpus| corpus.files).sum(),
            bytes: corpora.iter().map(|corpus| corpus.bytes).sum(),
            rulesets: rulesets + 1,
            first_scan,
            rescan,
            arrival,
            sweep,
            dataset: switched,
            findings: found.findings(),
            election: failover.election,
            total: self.started.elapsed(),
            memory: memory.chain([format!("at most {} in total", bytes(self.memory.total()))]).collect(),
        })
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
            self.out
                .line("This is not a full scan. The demo copies a sample of this machine's programs and libraries:")?;
            self.print(scope::share(&dirs))?;
            self.out.line(format!("To scan all of them in place, run `{}`.", scope::SCAN_EVERYTHING))?;
        }
        Ok(dirs)
    }

    /// Builds the dataset and configures the cluster to serve it. Returns `None` if there is no package data.
    async fn build_dataset(
        &mut self,
        local: &mut LocalCluster,
        dirs: &[CorpusDir],
    ) -> Result<Option<(Dataset, VersionId)>> {
        self.heading(1, "Dataset: map the files to their packages")?;
        if !packages::has_dpkg() {
            self.skip_dataset("this machine has no dpkg database to build the dataset from")?;
            return Ok(None);
        }
        let started = Instant::now();
        let paths: BTreeSet<_> = dirs.iter().flat_map(|dir| &dir.originals).cloned().collect();
        let progress = Arc::new(HashProgress::default());
        let shared = Arc::clone(&progress);
        let packages = during_blocking(self.out, &progress, move || Packages::read(&paths, &shared)).await?;
        let (files, size, skipped) = (packages.files, packages.bytes, packages.skipped);
        self.print(format!(
            "{} of {} are unmodified ({}); {} more are modified, missing or links",
            plural(files, "file"),
            plural(packages.packages as u64, "package"),
            bytes(size),
            count(skipped)
        ))?;
        if files == 0 {
            self.skip_dataset("there are no packaged files to build a dataset from")?;
            return Ok(None);
        }
        let (read, started) = (started.elapsed(), Instant::now());
        let dataset = Dataset::new(&local.config().layout, packages)?;
        let version = during(self.out, &"building the dataset", Box::pin(dataset.build(false, true))).await?;
        self.print(format!(
            "dataset {} {version}: {} in {} shards; {} to hash the files, {} to build it",
            package_dataset::NAME,
            plural(dataset.packages().unique_contents() as u64, "key"),
            package_dataset::SHARDS,
            elapsed(read),
            elapsed(started.elapsed()),
        ))?;
        let mut settings = local.config().settings.clone();
        settings =
            settings.with_datasets(vec![dataset.url().to_owned()], Vec::new(), Some(package_dataset::SHARDS), false);
        let kv = KvConfig::from_settings(&settings, self.chosen_ports).await?.with_own_shards();
        local.set_datasets(settings, kv);
        Ok(Some((dataset, version)))
    }

    fn skip_dataset(&mut self, reason: &str) -> Result<()> {
        self.print(format!("NOT SHOWN: {reason}. The rest of the demo has"))?;
        self.print("  no key-value servers, no package data in findings or rules,")?;
        self.print("  and no dataset switch during the sweep")
    }

    async fn start(&mut self, local: &mut LocalCluster, web: &LocalWeb, version: Option<VersionId>) -> Result<()> {
        let servers = match local.config().kv.servers() {
            0 => String::new(),
            servers => format!(", {}", plural(servers.into(), "key-value server")),
        };
        self.heading(2, &format!("Cluster: start 3 orchestrators, 1 worker{servers}"))?;
        let started = Instant::now();
        during(self.out, &"starting the processes", Box::pin(local.start())).await?;
        let config = local.config();
        let addresses = config.settings.addresses().join(", ");
        let (scanners, root) = (plural(config.scanners as u64, "scanner"), config.layout.root().display().to_string());
        self.print(format!("ready after {}: {addresses}; a worker with {scanners}", elapsed(started.elapsed())))?;
        self.print(format!("data is stored in {root}"))?;
        if let Some(access) = web.access(&config.layout) {
            self.print(format!("watch the demo in the web UI: {}", access.login_link))?;
        }
        if let Some(version) = version {
            let duration = self.wait_until_served(local, version).await?;
            let slowest = duration.into_iter().max().unwrap_or_default();
            self.print(format!(
                "both key-value servers serve {} {version}, {} later",
                package_dataset::NAME,
                elapsed(slowest)
            ))?;
        }
        Ok(())
    }

    async fn wait_until_served(&mut self, local: &LocalCluster, version: VersionId) -> Result<Vec<Duration>> {
        let served = package_dataset::wait_until_served(&local.config().kv, version);
        during(self.out, &"the key-value servers are loading the dataset", Box::pin(served)).await
    }

    async fn add_corpora(&mut self, incoming: &Path, dirs: &[CorpusDir], has_dataset: bool) -> Result<()> {
        let files = if self.is_sample() { "a sample of this machine's files" } else { "your directories" };
        self.heading(3, &format!("Corpora: {files}, and a directory for incoming files"))?;
        inputs::write_samples(incoming, &self.examples.samples()?)?;
        for (dir, name) in dirs.iter().zip(corpus_dirs::names(dirs, &[INCOMING])) {
            self.add_corpus(&name, &dir.path, 30_000, has_dataset).await?;
            let Amount { files, bytes: size } = dir.scanned;
            let amount = match self.dir_selection {
                DirSelection::Sample => format!("copies of {}", scope::share(std::slice::from_ref(dir))),
                DirSelection::Explicit(_) => format!("{}, {}", plural(files, "file"), bytes(size)),
            };
            self.print(format!("{:<28} {amount}", dir.source.display()))?;
        }
        self.add_corpus(INCOMING, incoming, 1_000, has_dataset).await?;
        self.print(format!("{:<28} samples, the EICAR test file, and an encrypted ZIP", incoming.display()))?;
        if has_dataset {
            self.print(format!("every corpus looks up its files in the dataset {}", package_dataset::NAME))?;
        }
        Ok(())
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

    async fn push_rules(&mut self) -> Result<usize> {
        self.heading(4, "Rules: push the example rulesets")?;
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
        let names: Vec<_> = compiled.iter().map(|(name, _)| name.as_str()).collect();
        let count: usize = compiled.iter().map(|(_, artifact)| artifact.units.len()).sum();
        self.print(format!(
            "{} with {}: {}",
            plural(names.len() as u64, "ruleset"),
            plural(count as u64, "rule"),
            names.join(", ")
        ))?;
        Ok(names.len())
    }

    /// Compiles the ruleset in each directory.
    async fn compile(&mut self, dirs: Vec<PathBuf>) -> Result<Vec<(Name, RulesetArtifact)>> {
        let compile = |dir: &PathBuf| {
            anyhow::Ok((rules::default_name(dir)?, rules::compile(dir, &rules::Options::default(), false)?))
        };
        during_blocking(self.out, &"compiling the rules", move || dirs.iter().map(compile).collect()).await
    }

    async fn first_scan(&mut self) -> Result<(Vec<v1::Hunt>, Duration)> {
        self.heading(5, "Hunts: scan each corpus with each ruleset, reading every file once")?;
        let started = Instant::now();
        let hunts = self.follow(|_| true, all_caught_up).await?;
        let duration = started.elapsed();
        let corpora = self.cluster.corpora().await?;
        let size = corpora.iter().map(|corpus| corpus.bytes).sum();
        let result_count = Progress::sum(&hunts).files;
        self.print(format!(
            "{} in {}: {} of files at {}, {} ({}/s)",
            plural(hunts.len() as u64, "hunt"),
            elapsed(duration),
            bytes(size),
            rate(size, duration),
            plural(result_count, "result"),
            count(u64::try_from(u128::from(result_count) * 1000 / duration.as_millis().max(1)).unwrap_or(u64::MAX)),
        ))?;
        if let Some(caveat) = scope::speed_caveat() {
            self.print(caveat)?;
        }
        Ok((hunts, duration))
    }

    async fn show_results(&mut self, hunts: &[v1::Hunt], has_dataset: bool) -> Result<FindingsSummary> {
        self.heading(6, "Results: findings, and receipts that account for every file")?;
        let found = self.read_findings(&Filter::default()).await?;
        found.print(self.out)?;
        if !found.incoming.contains_key(EICAR_FILE) {
            bail!("no rule matched the EICAR test file in {INCOMING}");
        }
        if has_dataset {
            let (in_dataset, unavailable) = (found.in_dataset, found.unavailable);
            self.print(format!("of these, {} are in unmodified files of a package", count(in_dataset)))?;
            // Directories chosen by the user may have no findings.
            if (in_dataset == 0 && self.is_sample()) || unavailable > 0 {
                bail!("{in_dataset} findings have package data, and the lookup failed for {unavailable} findings");
            }
        }
        let Some(in_zip) = found.incoming.get(ENCRYPTED_ZIP_FILE).filter(|finding| finding.member.is_some()) else {
            bail!("no rule matched the EICAR test file inside {ENCRYPTED_ZIP_FILE} in {INCOMING}");
        };
        self.print(format!("archives are scanned too; {ENCRYPTED_ZIP_FILE} was opened with the password `infected`:"))?;
        results::print_finding(in_zip, self.out)?;
        self.out.line("")?;
        results::print_corpus_totals(hunts, self.out)?;
        if let Some(example) = hunts.iter().max_by_key(|hunt| hunt.outcomes.unwrap_or_default().matched) {
            self.print("one receipt in full, as `dragnet receipt` prints it:")?;
            for line in render::receipt::text(&Receipt::from_hunt(example)?).lines() {
                self.print(format!("  {line}"))?;
            }
        }
        Ok(found)
    }

    async fn read_findings(&mut self, filter: &Filter) -> Result<FindingsSummary> {
        during(self.out, &"reading the findings", Box::pin(FindingsSummary::read(self.cluster, filter))).await
    }

    /// Pushes updated versions of the example rulesets, which triggers incremental rescans. Returns a description of
    /// the last update and the time that its rescan took.
    async fn next_versions(&mut self, first: &[v1::Hunt]) -> Result<Option<(String, Duration)>> {
        self.heading(7, "Incremental rescan: only new rules run when a ruleset changes")?;
        let mut last = None;
        for (name, artifact) in self.compile(self.examples.next_versions()?).await? {
            let started = Instant::now();
            let pushed =
                rules::put(self.cluster, &name, &artifact, &[], rules::Priority::Sweep, false, SeverityChange::Keep)
                    .await?;
            let number = pushed.version.as_ref().map_or(0, |version| version.number);
            let (new, reused) = (pushed.units_new, pushed.units_carried);
            self.print(format!(
                "{name} version {number}: {} to scan with, {reused} reused",
                plural(new.into(), "new unit")
            ))?;
            if !pushed.created {
                bail!("the next version of {name} has the same sources as the previous one");
            }
            let hunts = self
                .follow(
                    |hunt| has_ruleset(hunt, name.as_str()),
                    |hunts| all_caught_up(hunts) && all_at_version(hunts, number),
                )
                .await?;
            let duration = started.elapsed();
            let before: Vec<_> = first.iter().filter(|hunt| has_ruleset(hunt, name.as_str())).collect();
            let scanned =
                |hunts: &mut dyn Iterator<Item = &v1::Hunt>| bytes(hunts.map(|hunt| hunt.scanned_bytes).sum());
            let slowest =
                before.iter().filter_map(|hunt| Receipt::from_hunt(hunt).ok()?.time()).max().unwrap_or_default();
            self.print(format!(
                "version {number} took {} and scanned {}; version 1 took {} with all other rulesets and scanned {}",
                elapsed(duration),
                scanned(&mut hunts.iter()),
                elapsed(slowest),
                scanned(&mut before.iter().copied()),
            ))?;
            results::print_receipts(&hunts, self.out)?;
            last = Some((format!("{name} version {number}, {}", plural(new.into(), "new unit")), duration));
        }
        Ok(last)
    }

    async fn new_files(&mut self, incoming: &Path) -> Result<Duration> {
        self.heading(8, "New files: every hunt scans them as they arrive, and a webhook receives the findings")?;
        let webhook = Webhook::add(self.cluster, INCOMING, self.out).await?;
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
        self.print(format!("{} added to {}", plural(added, "file"), incoming.display()))?;
        let expected = before + added;
        let all_scanned =
            |hunts: &[v1::Hunt]| hunts.iter().all(|hunt| hunt.stored_files >= expected && hunt.pending_files == 0);
        let hunts = self.follow(|hunt| in_corpus(hunt, INCOMING), all_scanned).await?;
        let duration = started.elapsed();
        let matched: u64 = hunts.iter().map(|hunt| hunt.outcomes.unwrap_or_default().matched).sum();
        self.print(format!(
            "{} after they arrived, {} had scanned all of them; incoming now has {} matches",
            elapsed(duration),
            plural(hunts.len() as u64, "hunt"),
            count(matched),
        ))?;
        webhook.receive(findings(&hunts).saturating_sub(old_findings), self.cluster, self.out).await?;
        Ok(duration)
    }

    async fn sweep_with_failover(
        &mut self,
        local: &LocalCluster,
        dirs: &[CorpusDir],
        dataset: Option<&Dataset>,
    ) -> Result<(Failover, Duration, Option<String>)> {
        let also = if dataset.is_some() { " and replace the dataset" } else { "" };
        self.heading(9, &format!("Failover: kill the leader{also} during a full sweep with new rules"))?;
        let next = match dataset {
            Some(dataset) => {
                let version = during(self.out, &"building the dataset", Box::pin(dataset.build(true, false))).await?;
                Some((dataset, version))
            }
            None => None,
        };
        if let Some((_, version)) = next {
            self.print(format!(
                "{} {version} is built but not announced yet; it adds a prevalence column",
                package_dataset::NAME
            ))?;
        }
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
        self.print(format!("{SWEEP}: {} for every file", plural(artifact.units.len() as u64, "rule")))?;
        let size: Amount = dirs.iter().map(|dir| dir.scanned).sum();
        let kill_at = if size.contains(LONG_SWEEP) { KILL_AT_PER_MILLE } else { 0 };
        let far_enough = |hunts: &[v1::Hunt]| all_caught_up(hunts) || Progress::sum(hunts).per_mille() >= kill_at;
        let hunts = self.follow(|hunt| has_ruleset(hunt, SWEEP), far_enough).await?;
        if all_caught_up(&hunts) {
            bail!("the sweep finished before the leader could be killed; the demo needs more files");
        }
        let progress = Progress::sum(&hunts);
        self.print(format!("in progress: {}", progress.amounts("files")))?;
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
        let duration = started.elapsed();
        self.print(format!("the sweep finished after {} with nothing lost:", elapsed(duration)))?;
        results::print_receipts(&hunts, self.out)?;
        let switched = match before {
            Some(before) => {
                self.show_unpackaged().await?;
                Some(self.check_lookups(local, before).await?)
            }
            None => None,
        };
        let rejoined = Box::pin(failover::wait_for_rejoin(local, &failover));
        let rejoined = during(self.out, &"the killed orchestrator is catching up", rejoined).await?;
        self.print(rejoined)?;
        Ok((failover, duration, switched))
    }

    /// Waits until the servers have switched to `version`, and then adds a file. A short sweep may have looked up all
    /// its other files before the switch.
    async fn follow_switch(&mut self, local: &LocalCluster, version: VersionId) -> Result<()> {
        let duration: Vec<_> = self.wait_until_served(local, version).await?.into_iter().map(elapsed).collect();
        let mut hunts = self.cluster.hunts(false).await?;
        hunts.retain(|hunt| has_ruleset(hunt, SWEEP));
        self.print(format!(
            "the servers switched to {} {version} after {}; the sweep is at {}",
            package_dataset::NAME,
            duration.join(", "),
            Progress::sum(&hunts).amounts("files")
        ))?;
        inputs::add_unpackaged(&local.config().layout.root().join(INCOMING))?;
        self.print(format!("{LATE_UNPACKAGED_FILE} added to {INCOMING}, to be looked up in the new version"))
    }

    /// Prints the unpackaged programs that the sweep found. Fails if the findings omit a sample program or
    /// include a file from a package.
    async fn show_unpackaged(&mut self) -> Result<()> {
        let ruleset: Name = SWEEP.parse().context("invalid ruleset name")?;
        let rule: Glob = sweep::UNPACKAGED_RULE_NAME.parse()?;
        let selection = Filter { ruleset: Some(ruleset), rule: Some(rule), ..Filter::default() };
        let found = self.read_findings(&selection).await?;
        self.print(format!(
            "one rule of the sweep uses the dataset; that rule matched {} not from any package:",
            plural(found.findings(), "program")
        ))?;
        found.print(self.out)?;
        let versions: Vec<_> =
            found.versions.iter().map(|(version, findings)| format!("{version} for {}", count(*findings))).collect();
        self.print(format!("versions of {} used for these lookups: {}", package_dataset::NAME, versions.join(", ")))?;
        let samples = [UNPACKAGED_FILE, LATE_UNPACKAGED_FILE];
        if let Some(missed) = samples.into_iter().find(|name| !found.incoming.contains_key(*name)) {
            bail!("{missed} in {INCOMING} is not from a package, but {} did not match it", sweep::UNPACKAGED_RULE_NAME);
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
    async fn check_lookups(&mut self, local: &LocalCluster, before: Lookups) -> Result<String> {
        let Lookups { lookups, hits, unavailable } = package_dataset::lookups(&local.config().kv).await?;
        let since = lookups - before.lookups;
        self.print(format!("{} files were looked up during the sweep, {unavailable} lookups failed", count(since)))?;
        if unavailable > 0 || hits == 0 || since == 0 {
            bail!(
                "unexpected lookup counts: {lookups} in total, {hits} hits, {unavailable} failed, {since} in the sweep"
            );
        }
        Ok(format!(
            "{} looked up, {} known; version 2 took over during the sweep, {unavailable} lookups failed",
            plural(lookups, "file"),
            count(hits)
        ))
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

impl Summary {
    pub(super) fn print(self, out: &mut Out, layout: &Layout) -> Result<()> {
        let Self {
            sample,
            files,
            bytes: size,
            rulesets,
            first_scan,
            rescan,
            arrival,
            sweep,
            dataset,
            findings,
            election,
            total,
            memory,
        } = self;
        let rescan = rescan.map_or("-".to_owned(), |(label, duration)| format!("{} ({label})", elapsed(duration)));
        out.line("\n━━ Summary")?;
        for (label, value) in [
            ("files", format!("{}, {}", count(files), bytes(size))),
            (
                "first scan",
                format!(
                    "{} with {}, {}",
                    elapsed(first_scan),
                    plural(rulesets as u64 - 1, "ruleset"),
                    rate(size, first_scan)
                ),
            ),
            ("findings", count(findings)),
            ("rescan", rescan),
            ("new files", format!("scanned {} after they arrived", elapsed(arrival))),
            ("sweep", format!("{}, including the failover", elapsed(sweep))),
            ("dataset", dataset.unwrap_or_else(|| "NOT SHOWN: no package data".to_owned())),
            ("failover", format!("{} until a new leader was elected", elapsed(election))),
            ("peak memory", memory.join(", ")),
            ("total time", elapsed(total)),
        ] {
            out.line(format!("  {label:<12} {value}"))?;
        }
        if let Some(caveat) = scope::speed_caveat() {
            out.line(format!("  {:<12} {caveat}", "speed"))?;
        }
        if let Some(share) = &sample {
            out.line(format!("  {:<12} only a sample of this machine's programs and libraries: {share}", "coverage"))?;
        }
        out.line("")?;
        if sample.is_some() {
            out.line(format!("Scan everything in /usr:         {}", scope::SCAN_EVERYTHING))?;
        }
        out.line("Start your own local cluster:    dragnet up")?;
        out.line(format!("Restart the demo's cluster:      dragnet up --dir '{}'", layout.root().display()))
    }
}
