//! Requests for editing rules: reading a version, and saving a draft.

use futures::future::BoxFuture;
use protocol::v1;
use service::task::blocking;
use types::{Name, RulesetArtifact};

use crate::{
    Cluster, Error, Result,
    cluster::PUSH_TIMEOUT,
    stream::{ChunkBuffer, next_message},
};

impl Cluster {
    /// Reads a version of a ruleset, or the current version if `version` is `None`. Returns the response header and the
    /// encoded ruleset artifact.
    ///
    /// The header identifies the version. For the current version, it also has the measured cost of each unit.
    pub fn read_ruleset<'a>(
        &'a self,
        name: &'a Name,
        version: Option<u32>,
    ) -> BoxFuture<'a, Result<(v1::ReadRulesetResponse, Vec<u8>)>> {
        Box::pin(async move { self.read_encoded(name, version, false).await })
    }

    /// Like [`Cluster::read_ruleset`], but decodes the artifact. It does not validate it.
    pub fn read_artifact<'a>(
        &'a self,
        name: &'a Name,
        version: Option<u32>,
    ) -> BoxFuture<'a, Result<(v1::ReadRulesetResponse, RulesetArtifact)>> {
        Box::pin(async move {
            let (header, bytes) = self.read_encoded(name, version, false).await?;
            Ok((header, decode_artifact(name, bytes).await?))
        })
    }

    /// Returns the measured costs of the units of a ruleset's current version, without waiting for its sources.
    pub fn unit_costs<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Vec<v1::UnitCost>>> {
        Box::pin(async move {
            let request = v1::ReadRulesetRequest { key: Some(self.key(name)), ..Default::default() };
            let operation = format!("read the costs of {name}");
            let mut messages = self
                .open_stream(&operation, self.request_timeout(), request, async |mut client, request| {
                    client.read_ruleset(request).await
                })
                .await?;
            Ok(next_message(&mut messages).await?.ok_or(Error::Interrupted { source: None })?.costs)
        })
    }

    /// Reads a version of a ruleset or, with `held`, the update that its feed holds.
    pub(crate) async fn read_encoded(
        &self,
        name: &Name,
        version: Option<u32>,
        held: bool,
    ) -> Result<(v1::ReadRulesetResponse, Vec<u8>)> {
        let request = v1::ReadRulesetRequest { key: Some(self.key(name)), version, held };
        let operation = format!("read ruleset {name}");
        let mut messages = self
            .open_stream(&operation, self.request_timeout(), request, async |mut client, request| {
                client.read_ruleset(request).await
            })
            .await?;
        let first = next_message(&mut messages).await?.ok_or(Error::Interrupted { source: None })?;
        // Older releases always send the current version.
        if version.is_some() && version != first.version.as_ref().map(|sent| sent.number) {
            return Err(Error::Unsupported { operation: format!("read an earlier version of ruleset {name}") });
        }
        let mut object = ChunkBuffer::default();
        while let Some(message) = next_message(&mut messages).await? {
            object.add(message.chunk, message.object_bytes);
        }
        Ok((first, object.finish()?))
    }

    /// Pushes an edited ruleset. Fails if the ruleset has changed since `request.base_version`.
    pub fn save_ruleset(&self, request: v1::SaveRulesetRequest) -> BoxFuture<'_, Result<v1::PutRulesetResponse>> {
        Box::pin(async move {
            let time_limit = PUSH_TIMEOUT + protocol::ruleset_allowance(request.artifact.len());
            self.call("save the ruleset", time_limit, request).await
        })
    }
}

pub(crate) async fn decode_artifact(ruleset: &Name, bytes: Vec<u8>) -> Result<RulesetArtifact> {
    let artifact = blocking(move || serde_json::from_slice::<RulesetArtifact>(&bytes)).await;
    artifact.map_err(|source| Error::DecodeRuleset { ruleset: ruleset.clone(), source })
}
