//! The alert step of the demo: a webhook receiver on loopback, which verifies what the cluster sends.

use std::{collections::BTreeSet, net::Ipv4Addr, time::Duration};

use anyhow::{Context as _, Result, ensure};
use axum::{
    Router,
    body::Bytes,
    http::{HeaderMap, StatusCode},
    routing::post,
};
use cli::render::{Out, one_line, plural};
use client::{
    Cluster,
    alerts::{DestinationReceipt, DestinationSettings, PutDestination, Secret},
};
use outbound::SigningKey;
use serde_json::Value;
use tokio::{
    net::TcpListener,
    sync::mpsc,
    task::JoinSet,
    time::{sleep, timeout},
};
use types::{AlertFormat, Name};

const NAME: &str = "demo";
/// Maximum number of webhook requests that the receiver queues. The demo's 20 new files cause far fewer requests.
const MAX_REQUESTS: usize = 1024;
/// Timeout for the delivery of all alerts, which normally takes less than 1 s.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A destination and its receiver.
pub(super) struct Webhook {
    name: Name,
    key: SigningKey,
    requests: mpsc::Receiver<Request>,
    /// Stops the receiver when it is dropped.
    _server: JoinSet<std::io::Result<()>>,
}

struct Request {
    headers: HeaderMap,
    body: Bytes,
}

impl Webhook {
    /// Starts a webhook receiver and registers it as an alert destination. It receives alerts for new findings in
    /// `corpus`.
    pub(super) async fn add(cluster: &Cluster, corpus: &str) -> Result<Self> {
        let listener =
            TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.context("failed to start the webhook receiver")?;
        let url = format!("http://{}/alerts", listener.local_addr()?);
        let (sender, requests) = mpsc::channel(MAX_REQUESTS);
        let handler = move |headers: HeaderMap, body: Bytes| {
            let is_queued = sender.try_send(Request { headers, body }).is_ok();
            std::future::ready(if is_queued { StatusCode::NO_CONTENT } else { StatusCode::SERVICE_UNAVAILABLE })
        };
        let mut server = JoinSet::new();
        server.spawn(axum::serve(listener, Router::new().route("/alerts", post(handler))).into_future());

        let name: Name = NAME.parse().context("invalid destination name")?;
        let mut settings = DestinationSettings { batch_size: Some(1), ..DestinationSettings::new(AlertFormat::Json) };
        settings.filter.corpora = vec![corpus.parse().context("invalid corpus name")?];
        let put = PutDestination { url: Some(Secret::new(&url)), ..PutDestination::new(settings) };
        let secret = cluster.put_destination(&name, put).await?.generated_secret.context("no secret was generated")?;
        let key = SigningKey::new(&outbound::Secret::new(secret.expose()))?;
        Ok(Self { name, key, requests, _server: server })
    }

    /// Waits for one alert per finding and prints the first. Then removes the alert destination from the cluster,
    /// because the webhook receiver stops when this method returns.
    pub(super) async fn receive(mut self, findings: u64, cluster: &Cluster, out: &mut Out) -> Result<()> {
        let received = timeout(TIMEOUT, async {
            let mut ids = BTreeSet::new();
            while (ids.len() as u64) < findings {
                let request = self.requests.recv().await.context("the receiver has stopped")?;
                request.verify(&self.key)?;
                if ids.is_empty() {
                    request.print(out)?;
                }
                ids.insert(request.header("webhook-id").to_owned());
            }
            self.final_receipt(cluster).await
        });
        let DestinationReceipt { due, delivered, pending, .. } =
            received.await.with_context(|| format!("the alerts did not arrive within {} s", TIMEOUT.as_secs()))??;
        ensure!(
            due == findings && delivered == due,
            "expected {findings} alerts, one per new finding, but {due} were due and {delivered} delivered"
        );
        let alerts = plural(findings, "alert");
        out.line(format!("  {alerts} arrived with valid signatures, one for each new finding; {pending} pending"))?;
        cluster.delete_destination(&self.name).await?;
        out.flush()
    }

    /// Waits until the destination has no pending alerts, and returns its receipt.
    async fn final_receipt(&self, cluster: &Cluster) -> Result<DestinationReceipt> {
        loop {
            let receipt = cluster.destination(&self.name).await?.receipt;
            if receipt.pending == 0 && receipt.uncounted_results == 0 {
                return Ok(receipt);
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

impl Request {
    fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }

    fn verify(&self, key: &SigningKey) -> Result<()> {
        let timestamp = self.header("webhook-timestamp").parse().context("an alert has an invalid timestamp")?;
        let expected = key.sign(self.header("webhook-id"), timestamp, &self.body);
        ensure!(self.header("webhook-signature") == expected, "an alert has an invalid signature");
        Ok(())
    }

    fn print(&self, out: &mut Out) -> Result<()> {
        let body: Value = serde_json::from_slice(&self.body).context("an alert is not JSON")?;
        let field = |name: &str| one_line(body["data"][name].as_str().unwrap_or("-"));
        let rule = format!("{}/{}", field("ruleset"), field("rule"));
        out.line(format!("  first alert: {rule}  [{}]  discovery: {}", field("severity"), field("discovery")))?;
        // An alert has no link if the web server is off.
        if let Some(url) = body["data"]["url"].as_str() {
            out.line(format!("    {}", one_line(url)))?;
        }
        Ok(())
    }
}
