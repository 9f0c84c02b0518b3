//! `dragnet up --demo`: a scripted tour that runs a local cluster with its web UI, on this machine's files and those of
//! a fictional intrusion.
//!
//! ```text
//! 1 hunt ─► 2 findings ─► 3 threat report ─► 4 new rule ─► 5 new hashes ─► 6 failover in a query ─► 7 new files, alerts
//! ```
//!
//! Only the intrusion is staged: the demo runs the same processes as `up` and reads its numbers from the cluster. It
//! verifies what it claims, and exits with code 1 if a check fails.
//!
//! The link to the UI and the first findings must fit on a screen of 24 lines and 100 columns.

mod alerts;
mod bad_hashes;
mod corpus_dirs;
mod datasets;
mod failover;
mod feed;
mod inbox;
mod inputs;
mod local_server;
mod memory;
mod package_dataset;
mod packages;
mod progress;
mod results;
mod sample;
mod scope;
mod steps;
mod story;
mod suggestions;
mod survey;

use std::{
    io::{IsTerminal as _, stdin},
    sync::{
        Arc,
        mpsc::{TrySendError, sync_channel},
    },
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, bail};
use cli::{
    render::{Out, shell_quote},
    report::{UsageError, print_notice},
    signals::StopSignals,
};
use client::Cluster;
use tokio::time::{Instant, timeout};
use types::Tenant;

use self::{
    alerts::Webhook, corpus_dirs::DirSelection, feed::FeedServer, inputs::Examples, memory::MemoryTracker, steps::Demo,
    story::Story,
};
use crate::up::{
    self, ChosenPorts, StatusCallback,
    cluster::{ClusterConfig, LocalCluster},
    kv::KvConfig,
    layout::{Layout, Settings},
    web::LocalWeb,
};

/// Maximum number of queued notices about process exits and restarts. Further notices are dropped. A demo produces only
/// a few.
const MAX_NOTICES: usize = 64;
/// Timeout for removing the demo's servers from the cluster's settings. It delays the exit if the cluster has failed.
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) async fn run(args: up::Args, out: &mut Out) -> Result<()> {
    let up::Args {
        dir,
        storage: _,
        restore: _,
        orchestrators,
        cells: _,
        scanners,
        port,
        web,
        datasets,
        kv_servers,
        kv,
        dark_reads: _,
        no_datasets: _,
        archive_passwords: _,
        no_archive_passwords: _,
        storage_profiles: _,
        no_storage_profiles: _,
        retention: _,
        group,
        no_group,
        demo: _,
        examples,
        corpus_dirs,
        metrics: _,
    } = args;
    if out.is_json() {
        return Err(UsageError("the demo does not support --json".to_owned()).into());
    }
    if orchestrators == Some(1) {
        return Err(UsageError("the demo kills the leader, so it needs 3 orchestrators".to_owned()).into());
    }
    if !datasets.is_empty() || !kv.is_empty() || kv_servers.is_some() {
        return Err(UsageError("the demo has its own datasets; omit --dataset, --kv, --kv-servers".to_owned()).into());
    }
    let dir_selection = DirSelection::new(&corpus_dirs)?;
    let given = examples.map(|examples| Examples::from_dir(&examples)).transpose()?;
    let is_default_dir = dir.is_none();
    let root = match dir {
        Some(dir) if up::contains_cluster(&dir) => {
            bail!(
                "{} already contains a cluster, but the demo needs a new one; choose another directory with --dir, \
                 or omit --dir",
                dir.display()
            )
        }
        Some(dir) => dir,
        None => Layout::demo_root()?,
    };
    let layout = Layout::create(&root)?;
    let lock = layout.lock()?;
    let chosen_ports = ChosenPorts { web: web.port(), metrics: None };
    // Include the ports of the key-value servers, although their datasets are not built yet.
    let kv_ports = |base: u16| up::kv::planned_ports(base, datasets::SHARDS, chosen_ports);
    let port = up::choose_base(port, 3, chosen_ports, kv_ports).await?;
    if is_default_dir {
        layout.clear(&lock)?;
    }
    let examples = match given {
        Some(examples) => examples,
        None => Examples::bundled(layout.root().join("examples"))?,
    };
    let settings = Settings::merge(None, Some(port), Some(3))?.with_group(group, no_group);
    up::prepare(&layout, &settings, &KvConfig::default()).await?;
    let cluster_ports = [settings.member_ports(), kv_ports(port)].concat();

    let (notices, receive_notices) = sync_channel(MAX_NOTICES);
    let on_status: StatusCallback = Arc::new(move |line: &str| {
        if let Err(TrySendError::Disconnected(line)) = notices.try_send(line.to_owned()) {
            up::print_status(&line);
        }
    });
    let cluster = Cluster::new(settings.addresses(), Tenant::default()).with_notice_handler(print_notice);
    let config = ClusterConfig {
        layout: layout.clone(),
        settings,
        scanners: up::scanner_count(scanners),
        kv: KvConfig::default(),
        web_url: None,
    };
    let mut local = LocalCluster::new(config, on_status);
    let mut web = LocalWeb::new(web, Arc::new(up::print_status));
    let story = Story::new(layout.root(), jiff::Timestamp::now())?;
    let feed = FeedServer::start().await?;
    let mut webhook = Webhook::start().await?;
    let mut stop = StopSignals::listen()?;
    let memory = MemoryTracker::default();
    let started = Instant::now();

    let mut demo = Demo {
        out,
        cluster: &cluster,
        examples: &examples,
        story: &story,
        feed: &feed,
        webhook: &mut webhook,
        dir_selection,
        chosen_ports,
        memory: &memory,
        notices: receive_notices,
        started,
    };
    let run = async {
        let web_url = web.start(local.config(), &cluster_ports).await;
        local.set_web_url(web_url);
        Box::pin(demo.run(&mut local, &web)).await
    };
    let result = tokio::select! {
        result = run => result,
        () = stop.recv() => Err(anyhow!("the demo was interrupted")),
    };
    drop(demo);
    let result = match result {
        Ok(()) => {
            let finished = finish(&local, &web, &story, &mut stop, out).await;
            if let Err(error) = disconnect(&cluster, feed, webhook).await {
                up::print_status(&format!("warning: the demo's feed or webhook will fail after a restart: {error:#}"));
            }
            finished
        }
        Err(error) => Err(error.context(format!("the demo failed; logs are in {}", layout.logs().display()))),
    };
    let flushed = out.flush();
    up::shut_down(&local, &web, &mut stop).await;
    result.and(flushed)
}

/// Prints what to try, and a login link. In a terminal, keeps the cluster running until a signal arrives.
async fn finish(
    local: &LocalCluster,
    web: &LocalWeb,
    story: &Story,
    stop: &mut StopSignals,
    out: &mut Out,
) -> Result<()> {
    let ClusterConfig { layout, settings, .. } = local.config();
    out.line("\nTry these in another terminal:")?;
    for line in suggestions::lines(story, &settings.addresses())? {
        out.line(format!("  {line}"))?;
    }
    out.line("")?;
    let access = web.access(layout);
    if let Some(access) = &access {
        access.print(layout, out)?;
    }
    let dir = shell_quote(&layout.root().to_string_lossy());
    let restart = format!("dragnet up --dir {}", dir.as_deref().unwrap_or("DIR"));
    if access.is_none() {
        return out.line(format!("The demo has no web UI, so it stops now. To restart it: {restart}"));
    }
    if !out.is_terminal() || !stdin().is_terminal() {
        return out.line(format!("This is not a terminal, so the demo stops now. To restart it: {restart}"));
    }
    out.line(format!("Ctrl-C stops the demo. To restart it: {restart}"))?;
    up::serve(local, web, stop, out).await
}

/// Stops the cluster from using the feed and the webhook, which end with this process.
async fn disconnect(cluster: &Cluster, feed: FeedServer, webhook: Webhook) -> Result<()> {
    let both = async { tokio::try_join!(feed.disconnect(cluster), webhook.disconnect(cluster)) };
    timeout(DISCONNECT_TIMEOUT, both).await.context("the cluster did not respond")??;
    Ok(())
}
