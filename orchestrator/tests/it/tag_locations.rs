//! Tests that the approval of a destination that writes tags covers one location. Like the operator, the caller has
//! full access and repeats its requests.

use std::{ffi::OsStr, fs};

use outbound::{CURRENT_KEY_FILE, Keyring};
use protocol::v1::{self, alerts_client::AlertsClient, scan_client::ScanClient};
use tempfile::TempDir;
use testkit::workspace_program;
use tokio::{net::TcpListener, task::JoinSet};
use types::{Name, Tenant};

use crate::cluster::{Cluster, TIMEOUT, key};

/// A cluster, and an S3 server on which every bucket has versioning.
pub(crate) struct Tagger {
    pub(crate) cluster: Cluster,
    client: client::Cluster,
    name: Name,
    origin: String,
    keys: TempDir,
    _server: JoinSet<()>,
}

impl Tagger {
    pub(crate) async fn start(program: &OsStr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (origin, mut server) = (format!("http://{}", listener.local_addr().unwrap()), JoinSet::new());
        let versioning = || async { "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>" };
        server.spawn(async move { axum::serve(listener, axum::Router::new().fallback(versioning)).await.unwrap() });
        let keys = tempfile::tempdir().unwrap();
        Keyring::create(keys.path()).unwrap();
        let mut cluster = Cluster::not_started(1, &["--keyring", keys.path().to_str().unwrap()]);
        cluster.set_program(program);
        cluster.start_all().await;
        let client = client::Cluster::new(cluster.addresses(), Tenant::default());
        Self { cluster, client, name: "tags".parse().unwrap(), origin, keys, _server: server }
    }

    pub(crate) async fn remove_corpus(&self) {
        let request = &v1::DeleteCorpusRequest { key: Some(key("mail")), ..Default::default() };
        let delete = |channel| async move { ScanClient::new(channel).delete_corpus(request.clone()).await };
        self.cluster.client().call(TIMEOUT, delete).await.unwrap();
    }

    pub(crate) async fn replace_corpus(&self, url: &str) {
        self.remove_corpus().await;
        let (url, gating_rulesets) = (url.to_owned(), Some(v1::StringList { values: vec!["gate".to_owned()] }));
        let request = &v1::PutCorpusRequest { key: Some(key("mail")), url, gating_rulesets, ..Default::default() };
        let put = |channel| async move { ScanClient::new(channel).put_corpus(request.clone()).await };
        self.cluster.client().call(TIMEOUT, put).await.unwrap();
    }

    /// Saves the destination, and returns its approved location.
    pub(crate) async fn save(&self, secret: &str, remembered: Option<&str>) -> Option<String> {
        let filter = Some(v1::AlertFilter { corpora: vec!["mail".to_owned()], ..Default::default() });
        let request = &v1::PutDestinationRequest {
            key: Some(key("tags")),
            settings: Some(v1::DestinationSettings {
                format: v1::AlertFormat::S3Tags.into(),
                filter,
                ..Default::default()
            }),
            url: Some(v1::Secret::new(&self.origin)),
            secret: Some(v1::Secret::new(secret)),
            approved_location: remembered.map(str::to_owned),
            ..Default::default()
        };
        let put = |channel| async move { AlertsClient::new(channel).put_destination(request.clone()).await };
        self.cluster.client().call(TIMEOUT, put).await.unwrap().into_inner().destination.unwrap().approved_location
    }

    /// Returns the reason why the bucket is not contacted, and checks that the status agrees.
    pub(crate) async fn refusal(&self) -> Option<String> {
        let error = self.client.test_destination(&self.name).await.unwrap().error;
        let shown = self.client.destination(&self.name).await.unwrap();
        assert_eq!((&shown.status.error, shown.approval.is_none()), (&error, error.is_some()));
        error
    }

    fn lose_key(&self) {
        fs::remove_file(self.keys.path().join(CURRENT_KEY_FILE)).unwrap();
        Keyring::create(self.keys.path()).unwrap();
    }
}

async fn approved_for(url: &str) -> Tagger {
    let tagger = Tagger::start(workspace_program("orchestrator").as_os_str()).await;
    tagger.replace_corpus(url).await;
    assert_eq!(tagger.save("id:one", None).await.unwrap(), url);
    tagger
}

#[tokio::test]
async fn only_an_explicit_approval_moves_a_tagger() {
    let tagger = approved_for("s3://mail/in").await;
    for url in ["s3://payroll/in", "s3://mail", "s3://mail/inbox"] {
        tagger.replace_corpus(url).await;
        for secret in ["id:one", "id:two"] {
            tagger.save(secret, Some(url)).await;
            let refusal = tagger.refusal().await.unwrap();
            assert!(refusal.contains(&format!("at {url}, but tagging was approved for s3://mail/in;")), "{refusal}");
        }
    }
    tagger.replace_corpus("s3://mail/in/").await;
    assert_eq!(tagger.refusal().await, None);

    tagger.replace_corpus("s3://payroll").await;
    tagger.client.delete_destination(&tagger.name).await.unwrap();
    tagger.save("id:one", Some("s3://mail/in")).await;
    assert!(tagger.refusal().await.is_some());
    tagger.client.approve_destination(&tagger.name, &tagger.origin, None).await.unwrap();
    assert_eq!(tagger.save("id:two", Some("s3://mail/in")).await.unwrap(), "s3://payroll");
    assert_eq!(tagger.refusal().await, None);
}

#[tokio::test]
async fn lost_key_does_not_move_a_tagger() {
    let tagger = approved_for("s3://mail").await;
    tagger.replace_corpus("s3://payroll").await;
    for (remembered, expected) in [(Some("s3://mail"), "s3://mail"), (None, "")] {
        tagger.lose_key();
        assert_eq!(tagger.save("id:one", remembered).await.unwrap(), expected);
        assert!(tagger.refusal().await.is_some());
    }
}
