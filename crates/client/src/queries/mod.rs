//! Queries: rules that search the stored files once, without alerts, and that can then be deployed as a ruleset.

mod matches;
mod query;

use futures::future::BoxFuture;
use protocol::{ConvertError, v1};
use types::{Digest, Name};

pub use self::{
    matches::{Match, MatchPage, MatchReader},
    query::{Query, QueryCounts, QueryState},
};
use crate::{Cluster, Result, call::TIMEOUT, cluster::PUSH_TIMEOUT};

/// The name of a new query, which is also that of the ruleset that it can become.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Naming {
    /// The given name, or else that of the first rule. A number is appended if it is taken.
    Suggested(Option<Name>),
    /// The start fails if the name is taken.
    Exact(Name),
    /// The given name, or else that of the first rule. Another query of that name is deleted.
    Replacing(Option<Name>),
}

impl Cluster {
    /// Starts a query with an encoded artifact, in `corpora` or in all. If the name has a query with the same sources
    /// and corpora, refreshes that one.
    pub fn start_query(&self, naming: Naming, artifact: Vec<u8>, corpora: Vec<String>) -> BoxFuture<'_, Result<Query>> {
        Box::pin(async move {
            let (name, on_conflict) = match naming {
                Naming::Suggested(name) => (name, v1::NameConflict::Number),
                Naming::Exact(name) => (Some(name), v1::NameConflict::Unspecified),
                Naming::Replacing(name) => (name, v1::NameConflict::Replace),
            };
            let timeout = PUSH_TIMEOUT + protocol::ruleset_allowance(artifact.len());
            let request = v1::StartQueryRequest {
                tenant: self.tenant().to_string(),
                name: name.map(|name| name.to_string()).unwrap_or_default(),
                artifact,
                corpora,
                on_conflict: on_conflict.into(),
            };
            let query = self.call("start the query", timeout, request).await?;
            self.convert_query(query).await
        })
    }

    /// Lists the tenant's queries, newest first.
    pub fn queries(&self) -> BoxFuture<'_, Result<Vec<Query>>> {
        Box::pin(async move {
            let request = v1::ListQueriesRequest { tenant: self.tenant().to_string() };
            let response = self.call("list the queries", TIMEOUT, request).await?;
            Ok(response.queries.into_iter().map(Query::from_wire).collect::<Result<_, ConvertError>>()?)
        })
    }

    /// Returns a query with the progress and the gaps of its search.
    pub fn query<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Query>> {
        Box::pin(async move {
            let request = v1::GetQueryRequest { key: Some(self.key(name)) };
            let query = self.call("open the query", TIMEOUT, request).await?;
            self.convert_query(query).await
        })
    }

    /// Stops a query's search, and keeps its results.
    pub fn cancel_query<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Query>> {
        Box::pin(async move { self.change_search(name, v1::QueryAction::Cancel, "cancel the query").await })
    }

    /// Searches the files that a query has not covered, including those that it could not read.
    pub fn refresh_query<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Query>> {
        Box::pin(async move { self.change_search(name, v1::QueryAction::Refresh, "refresh the query").await })
    }

    /// Deletes a query with its results.
    pub fn delete_query<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.change_query(name, v1::QueryAction::Delete, "delete the query").await.map(drop) })
    }

    /// Like [`Self::delete_query`], but fails if the query's sources no longer have this `digest`.
    pub fn delete_query_with<'a>(&'a self, name: &'a Name, digest: Digest) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let action = v1::QueryAction::Delete.into();
            let request =
                v1::ChangeQueryRequest { key: Some(self.key(name)), action, digest: digest.as_bytes().to_vec() };
            let v1::ChangeQueryResponse { .. } = self.call("delete the query", TIMEOUT, request).await?;
            Ok(())
        })
    }

    /// Makes a query an active ruleset, unless its sources no longer have this `digest`. `alert_existing` decides
    /// whether its matches in existing files cause alerts.
    pub fn deploy_query<'a>(
        &'a self,
        name: &'a Name,
        digest: Digest,
        alert_existing: bool,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let digest = digest.as_bytes().to_vec();
            let request = v1::DeployQueryRequest { key: Some(self.key(name)), digest, alert_existing };
            let v1::DeployQueryResponse {} = self.call("deploy the query", PUSH_TIMEOUT, request).await?;
            Ok(())
        })
    }

    async fn change_query(
        &self,
        name: &Name,
        action: v1::QueryAction,
        operation: &str,
    ) -> Result<v1::ChangeQueryResponse> {
        let request = v1::ChangeQueryRequest { key: Some(self.key(name)), action: action.into(), digest: Vec::new() };
        self.call(operation, TIMEOUT, request).await
    }

    /// Applies an action after which the query still exists, and returns the query.
    async fn change_search(&self, name: &Name, action: v1::QueryAction, operation: &str) -> Result<Query> {
        let response = self.change_query(name, action, operation).await?;
        self.convert_query(response.query.ok_or_else(ConvertError::missing("query"))?).await
    }

    /// Converts a query, and adds the gaps of deleted corpora. A running query has no answer yet, and is polled often.
    async fn convert_query(&self, mut wire: v1::RuleQuery) -> Result<Query> {
        if wire.state() != v1::RuleQueryState::Running
            && let Some(gaps) = &mut wire.gaps
        {
            gaps.include(self.deleted_corpus_gaps(&wire.corpora).await?);
        }
        Ok(Query::from_wire(wire)?)
    }
}
