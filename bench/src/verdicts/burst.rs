//! Measures the time from the first upload of a burst to its last verdict, with MinIO's webhook and with one event for
//! all keys. Verdicts arrive as events, because a call for one would cause a look-up.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::Result;
use serde_json::json;
use testkit::receiver::Receiver;

use super::deployment::{Deployment, TIMEOUT, wait};
use super::minio::Minio;
use crate::cluster::Environments;
use crate::report::{Better, Row, median};

const UPLOADS: usize = 400;
const ROUNDS: usize = 3;
/// Each way of sending events has a bucket and a corpus of its name.
const BATCHED: &str = "batched";
const DIRECT: &str = "direct";
const QUEUED: &str = "queued";
const TARGET_RATIO: f64 = 0.5;

struct Setup {
    cluster: Deployment,
    minio: Minio,
    receiver: Receiver,
    corpora_url: String,
    token: String,
}

pub(super) fn measure(program: &Path) -> Result<Vec<Row>> {
    let minio = Minio::reserve();
    let mut cluster = Deployment::start(program, 1, None, Environments::same(&minio.environment()))?;
    let (corpora_url, token) = cluster.start_web("ingest")?;
    let setup = Setup { cluster, minio, receiver: Receiver::start(), corpora_url, token };
    let _server = setup.minio.start(&setup.cluster.path("minio"), &setup.webhooks())?;
    setup.add_corpora()?;

    let mut times = [BATCHED, DIRECT, QUEUED].map(|bucket| (bucket, Vec::new()));
    // Round 0 is a warm-up.
    for round in 0..=ROUNDS {
        for (bucket, times) in &mut times {
            times.push(setup.time_burst(bucket, round)?);
        }
    }
    let [batched, direct, queued] = times.map(|(_, times)| median(&times[1..]));
    let row = |sender: &str, time| {
        let label = format!("last verdict of {UPLOADS} uploads, {sender} (peer: one event)");
        Row::against_peer(&label, "s", time, batched, Better::Lower).with_ratio_at_least(TARGET_RATIO)
    };
    Ok(vec![row("webhook", direct), row("webhook with queue_dir", queued)])
}

impl Setup {
    fn webhooks(&self) -> Vec<(String, String)> {
        let mut settings = vec![(format!("QUEUE_DIR_{QUEUED}"), self.cluster.path("queue").display().to_string())];
        for bucket in [DIRECT, QUEUED] {
            settings.extend([
                (format!("ENABLE_{bucket}"), "on".to_owned()),
                (format!("ENDPOINT_{bucket}"), format!("{}/{bucket}/events?wait=false", self.corpora_url)),
                (format!("AUTH_TOKEN_{bucket}"), self.token.clone()),
            ]);
        }
        settings
    }

    fn add_corpora(&self) -> Result<()> {
        self.cluster.push(&[("marker", "lantern-moth")])?;
        for bucket in [BATCHED, DIRECT, QUEUED] {
            self.minio.create_bucket(bucket)?;
            self.minio.upload(&self.write_files(bucket)?, 1, &format!("{bucket}/existing/"))?;
            self.cluster.add_corpus(&format!("{bucket} s3://{bucket} --events webhook"))?;
        }
        self.cluster.run(&format!("alerts add app --url {} --verdicts", self.receiver.url("/app")))?;
        [DIRECT, QUEUED].into_iter().try_for_each(|bucket| self.minio.subscribe(bucket))
    }

    /// Writes the files of a burst, with contents that no other `name` has. Returns their directory.
    fn write_files(&self, name: &str) -> Result<PathBuf> {
        let dir = self.cluster.path(name);
        fs::create_dir(&dir)?;
        (1..=UPLOADS).try_for_each(|number| fs::write(dir.join(number.to_string()), format!("{name} {number}")))?;
        Ok(dir)
    }

    /// Uploads one burst, and returns the seconds until all its files are clean.
    fn time_burst(&self, bucket: &str, round: usize) -> Result<f64> {
        let prefix = format!("{bucket}-{round}");
        let mut keys: BTreeSet<_> = (1..=UPLOADS).map(|number| format!("{prefix}/{number}")).collect();
        let (dir, client) = (self.write_files(&prefix)?, reqwest::Client::builder().no_proxy().build()?);
        let started = SystemTime::now();
        self.minio.upload(&dir, UPLOADS, &format!("{bucket}/{prefix}/"))?;
        let uploaded = started.elapsed()?;
        if bucket == BATCHED {
            let event = client.post(format!("{}/{bucket}/events", self.corpora_url)).bearer_auth(&self.token);
            let event = event.timeout(TIMEOUT).body(json!({ "keys": keys }).to_string());
            self.cluster.runtime.block_on(async { event.send().await?.error_for_status() })?;
        }
        let mut last = started;
        wait("every upload is clean", || {
            for request in self.receiver.take() {
                for event in request.alerts().iter().filter(|event| event["data"]["verdict"] == "clean") {
                    if event["data"]["key"].as_str().is_some_and(|key| keys.remove(key)) {
                        last = last.max(request.arrived_at);
                    }
                }
            }
            Ok(keys.is_empty())
        })?;
        let time = last.duration_since(started)?;
        println!("  {prefix}: uploaded in {uploaded:.2?}, last verdict after {time:.2?}");
        Ok(time.as_secs_f64())
    }
}
