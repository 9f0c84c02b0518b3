//! The demo's webhook: a receiver on loopback, which verifies what the cluster sends.

use std::{collections::BTreeSet, time::Duration};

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
    sync::mpsc::{self, error::TrySendError},
    time::{sleep, timeout},
};
use types::{AlertFormat, Name};

use super::{local_server::LocalServer, story};

const NAME: &str = "demo-webhook";
const PATH: &str = "/alerts";
/// Maximum number of webhook requests that the receiver queues. The story causes far fewer requests.
const MAX_REQUESTS: usize = 1024;
/// Timeout for the delivery of all alerts, which normally takes less than 1 s.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A destination and its receiver.
pub(super) struct Webhook {
    name: Name,
    /// The key of the destination, once it is connected.
    key: Option<SigningKey>,
    requests: mpsc::Receiver<Request>,
    server: LocalServer,
}

struct Request {
    headers: HeaderMap,
    body: Bytes,
}

impl Webhook {
    /// Starts the receiver.
    pub(super) async fn start() -> Result<Self> {
        let (sender, requests) = mpsc::channel(MAX_REQUESTS);
        let handler = move |headers: HeaderMap, body: Bytes| {
            let status = match sender.try_send(Request { headers, body }) {
                // After the demo's last step, the user's own rules and files can cause alerts, which nothing checks.
                Ok(()) | Err(TrySendError::Closed(_)) => StatusCode::NO_CONTENT,
                Err(TrySendError::Full(_)) => StatusCode::SERVICE_UNAVAILABLE,
            };
            std::future::ready(status)
        };
        let server = LocalServer::start(Router::new().route(PATH, post(handler))).await?;
        Ok(Self { name: NAME.parse()?, key: None, requests, server })
    }

    /// Adds the receiver to the cluster, as the destination of new findings in the story's corpus.
    pub(super) async fn connect(&mut self, cluster: &Cluster) -> Result<()> {
        let mut settings = DestinationSettings { batch_size: Some(1), ..DestinationSettings::new(AlertFormat::Json) };
        settings.filter.corpora = vec![story::CORPUS.parse()?];
        let put = PutDestination { url: Some(Secret::new(self.server.url(PATH))), ..PutDestination::new(settings) };
        let saved = cluster.put_destination(&self.name, put).await?;
        let secret = saved.generated_secret.context("no secret was generated")?;
        self.key = Some(SigningKey::new(&outbound::Secret::new(secret.expose()))?);
        Ok(())
    }

    /// Pauses the destination, whose deliveries would fail after a restart of the cluster.
    pub(super) async fn disconnect(self, cluster: &Cluster) -> Result<()> {
        cluster.set_destination_paused(&self.name, true).await?;
        Ok(())
    }

    /// Waits for one alert per finding, and prints the first that is about a new file.
    pub(super) async fn receive(&mut self, findings: u64, cluster: &Cluster, out: &mut Out) -> Result<()> {
        let received = timeout(TIMEOUT, async {
            let key = self.key.as_ref().context("the webhook is not connected")?;
            let mut ids = BTreeSet::new();
            let mut has_printed = false;
            while (ids.len() as u64) < findings {
                let request = self.requests.recv().await.context("the receiver has stopped")?;
                request.verify(key)?;
                let alert: Value = serde_json::from_slice(&request.body).context("an alert is not JSON")?;
                if !has_printed && alert["data"]["discovery"] == "live" {
                    print_alert(&alert["data"], out)?;
                    has_printed = true;
                }
                ids.insert(request.header("webhook-id").to_owned());
            }
            self.requests.close();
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
}

fn print_alert(alert: &Value, out: &mut Out) -> Result<()> {
    let field = |name: &str| one_line(alert[name].as_str().unwrap_or("-"));
    out.line(format!("  alert: [{}] {} on {}", field("severity"), field("rule"), field("host")))?;
    // An alert has no link if the web server is off.
    if let Some(url) = alert["url"].as_str() {
        out.line(format!("    {}", one_line(url)))?;
    }
    Ok(())
}
