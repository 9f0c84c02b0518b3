//! Requests to scan files that already have a result.

use futures::future::BoxFuture;
use protocol::v1;
use serde::Deserialize;
use types::Name;
use utoipa::ToSchema;

use crate::{Cluster, Error, ErrorKind, Result, cluster::REQUEST_TIMEOUT};

/// The files to rescan: those that lack a complete result, all, or those whose dataset values have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RescanScope {
    Exceptions,
    All,
    Datasets,
}

impl Cluster {
    /// Requests a rescan. Returns the number of completed segments that became pending again, or that will be checked
    /// against the datasets.
    pub fn rescan<'a>(
        &'a self,
        ruleset: &'a Name,
        corpus: Option<&'a Name>,
        scope: RescanScope,
    ) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            let datasets_only = scope == RescanScope::Datasets;
            let request = v1::HuntAgainRequest {
                ruleset: Some(self.key(ruleset)),
                corpus: corpus.map(ToString::to_string).unwrap_or_default(),
                // A leader that ignores `datasets_only` must not rescan every file.
                exceptions_only: scope != RescanScope::All,
                answered_before_ms: 0,
                datasets_only,
            };
            // The leader first queries the other members, with a timeout of 5 s each.
            let time_limit = REQUEST_TIMEOUT * 3;
            let action = if datasets_only { "a check of dataset values" } else { "a rescan" };
            let operation = format!("request {action} with {ruleset}");
            match self.call(&operation, time_limit, request).await {
                Ok(response) if datasets_only && !response.checks_datasets => Err(Error::Unsupported { operation }),
                Err(error) if error.kind() == ErrorKind::Unsupported => Err(Error::Unsupported { operation }),
                response => Ok(response?.segments),
            }
        })
    }
}
