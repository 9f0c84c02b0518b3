//! Reads exceptions with their file names from the leader.
//!
//! A leader of an older release sends no names. They then come from object storage if this client may read it.

use anyhow::{Context as _, Result};
use corpus::Manifest;
use protocol::v1;
use store::Store;
use tonic::Streaming;

use crate::{
    client::{Cluster, is_unimplemented},
    commands::findings::open_storage,
};

const STREAM_INTERRUPTED: &str = "the answer broke off; run the command again";

/// A stream of the segments that have exceptions.
pub(in crate::commands) struct Exceptions<'a> {
    cluster: &'a Cluster,
    source: Source,
}

enum Source {
    Leader { segments: Streaming<v1::ReadExceptionsResponse>, gaps_withheld: bool },
    OlderLeader { segments: Streaming<v1::SegmentExceptions>, store: Option<Store> },
}

impl<'a> Exceptions<'a> {
    pub(in crate::commands) async fn read(cluster: &'a Cluster, request: v1::ReadExceptionsRequest) -> Result<Self> {
        let source = match cluster.read_exceptions(request.clone()).await {
            Ok(mut segments) => {
                let first = segments.message().await.context(STREAM_INTERRUPTED)?.context(STREAM_INTERRUPTED)?;
                Source::Leader { segments, gaps_withheld: first.gaps_withheld }
            }
            Err(error) if is_unimplemented(&error) => Source::OlderLeader {
                segments: cluster.exceptions(request.ruleset, request.corpus).await?,
                store: None,
            },
            Err(error) => return Err(error),
        };
        Ok(Self { cluster, source })
    }

    /// Returns the reason why rules without a result are omitted, if they are.
    pub(super) fn why_rule_failures_omitted(&self) -> Option<&'static str> {
        match self.source {
            Source::Leader { gaps_withheld, .. } => gaps_withheld.then_some("that requires the role analyst"),
            Source::OlderLeader { .. } => Some("the leader runs an older release"),
        }
    }

    /// Returns the next segment. The leader bounds its own waits for storage, and keepalives detect a dead leader.
    pub(in crate::commands) async fn next(&mut self) -> Result<Option<v1::ReadExceptionsResponse>> {
        match &mut self.source {
            Source::Leader { segments, .. } => segments.message().await.context(STREAM_INTERRUPTED),
            Source::OlderLeader { segments, store } => {
                let Some(segment) = segments.message().await.context(STREAM_INTERRUPTED)? else { return Ok(None) };
                let mut details = v1::ReadExceptionsResponse::default();
                match read_manifest(self.cluster, store, &segment).await {
                    Ok(manifest) => {
                        let name = |file: u32| Some((file, manifest.files.get(file as usize)?.key.clone()));
                        details.names = segment.files.iter().filter_map(|excepted| name(excepted.file)).collect();
                    }
                    Err(error) => details.error = format!("the leader's release cannot send file names: {error:#}"),
                }
                Ok(Some(v1::ReadExceptionsResponse { segment: Some(segment), ..details }))
            }
        }
    }
}

async fn read_manifest(
    cluster: &Cluster,
    store: &mut Option<Store>,
    listed: &v1::SegmentExceptions,
) -> Result<Manifest> {
    let digest = listed.segment.as_ref().context("the leader's answer is not valid")?.manifest()?;
    let key = store::keys::manifest(&digest);
    let store = match store {
        Some(store) => store,
        None => store.insert(open_storage(cluster, &listed.storage_url, &key).await?),
    };
    Manifest::decode(&digest, &store.get(&key).await?).with_context(|| format!("object {key} is not readable"))
}
