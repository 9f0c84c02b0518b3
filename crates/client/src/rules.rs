//! Requests for editing rules: reading a version, and saving a draft.

use futures::future::BoxFuture;
use protocol::{
    client::Error as CallError,
    v1::{self, rules_client::RulesClient},
};
use service::task::blocking;
use tonic::Response;
use types::{Name, RulesetArtifact};

use crate::{
    Cluster, Error, ErrorKind, Result,
    cluster::{PUSH_TIMEOUT, REQUEST_TIMEOUT},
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
            let (time_limit, operation) = (self.dialer().timeout(REQUEST_TIMEOUT), format!("read the costs of {name}"));
            let mut messages = self
                .call_leader_with_timeout(time_limit, &operation, request, async |mut client, request| {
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
        let (time_limit, operation) = (self.dialer().timeout(REQUEST_TIMEOUT), format!("read ruleset {name}"));
        let mut messages = self
            .call_leader_with_timeout(time_limit, &operation, request, async |mut client, request| {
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
            let response = self.call(PUSH_TIMEOUT + protocol::ruleset_allowance(request.artifact.len()), |channel| {
                let (mut client, request) = (RulesClient::new(channel), request.clone());
                async move { client.save(request).await }
            });
            message("save the ruleset", response.await)
        })
    }
}

pub(crate) async fn decode_artifact(ruleset: &Name, bytes: Vec<u8>) -> Result<RulesetArtifact> {
    let artifact = blocking(move || serde_json::from_slice::<RulesetArtifact>(&bytes)).await;
    artifact.map_err(|source| Error::DecodeRuleset { ruleset: ruleset.clone(), source })
}

/// Extracts the message from a response. Returns `Error::Unsupported` if the leader's release does not implement the
/// call.
pub(crate) fn message<T>(operation: &str, response: Result<Response<T>, CallError>) -> Result<T> {
    match response.map_err(Error::request(operation)) {
        Err(error) if error.kind() == ErrorKind::Unsupported => {
            Err(Error::Unsupported { operation: operation.to_owned() })
        }
        response => Ok(response?.into_inner()),
    }
}
