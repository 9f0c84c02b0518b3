//! The demo's rule feed: a loopback server that publishes the story's rules, and later their update.

use anyhow::{Context as _, Result, bail};
use axum::{Router, routing::get};
use client::{
    Cluster,
    feeds::{FeedSettings, PutFeed},
};
use tokio::sync::watch;
use types::FeedSource;

use super::{local_server::LocalServer, story};

/// The ruleset that follows the feed.
pub(super) const RULESET: &str = "threat-intel";
const PATH: &str = "/tin-lantern.yar";

pub(super) struct FeedServer {
    server: LocalServer,
    rules: watch::Sender<String>,
}

/// A revision of the feed that the cluster has applied.
pub(super) struct Revision {
    pub(super) version: u32,
    pub(super) rules: u64,
}

impl FeedServer {
    pub(super) async fn start() -> Result<Self> {
        let (rules, published) = watch::channel(story::feed_rules());
        let handler = move || std::future::ready(published.borrow().clone());
        let server = LocalServer::start(Router::new().route(PATH, get(handler))).await?;
        Ok(Self { server, rules })
    }

    /// Adds the feed to the cluster, and waits until its rules are applied.
    pub(super) async fn connect(&self, cluster: &Cluster) -> Result<Revision> {
        let settings = FeedSettings::new(FeedSource::Url { url: self.server.url(PATH) });
        cluster.put_feed(&RULESET.parse()?, PutFeed::new(settings)).await?;
        poll(cluster).await
    }

    /// Publishes the update, and waits until it is applied.
    pub(super) async fn update(&self, cluster: &Cluster) -> Result<Revision> {
        self.rules.send_replace(story::updated_feed_rules());
        poll(cluster).await
    }

    /// Removes the feed, whose polls would fail after a restart of the cluster. Its ruleset keeps running.
    pub(super) async fn disconnect(self, cluster: &Cluster) -> Result<()> {
        cluster.delete_feed(&RULESET.parse()?).await?;
        Ok(())
    }
}

async fn poll(cluster: &Cluster) -> Result<Revision> {
    let (_, feed) = cluster.poll_feed(&RULESET.parse()?, None).await?;
    if let Some(blocked) = feed.blocked {
        bail!("the feed's rules were not applied: {}", blocked.reason);
    }
    let applied = feed.applied.context("the feed's rules were not applied")?;
    let report = applied.report.context("the feed has no report of its rules")?;
    Ok(Revision { version: applied.version, rules: report.rules.into() })
}
