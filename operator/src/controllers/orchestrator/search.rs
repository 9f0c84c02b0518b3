//! Asks an empty member which clusters have left data at an Orchestrator's storage and backup URLs.
//!
//! The member searches, because the operator has no storage credentials. `predecessor` interprets the result.

use crd::Orchestrator;
use kube::ResourceExt as _;
use protocol::{dialer::Dialer, v1::StoredCluster};
use tonic::Code;

use super::{
    member_client::{MemberClient, StoredBackup},
    observe::host,
    observed::Observed,
};
use crate::runtime::{Context, Error};

/// The data that a member found.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Found {
    /// The backups of all clusters, newest first.
    pub(crate) backups: Vec<StoredBackup>,
    /// The clusters whose ID starts with the Orchestrator's name. `None` if the member runs release 0.6 or earlier,
    /// which can only list backups.
    pub(crate) clusters: Option<Vec<StoredCluster>>,
}

/// The result of a search.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Search {
    Found(Found),
    StorageUnreadable(String),
    BackupsUnreadable(String),
}

/// Searches from the first pod. Returns `None` if that pod could not search, so that the next reconcile tries again.
pub(super) async fn run(ctx: &Context, dialer: &Dialer, observed: &Observed) -> Option<Search> {
    let orchestrator = &observed.resource;
    let mut member = MemberClient::new(&host(ctx, orchestrator, 0)?, dialer).ok()?;
    from_member(&mut member, orchestrator).await
}

/// Searches from `member`. Returns `None` if it has joined a cluster in the meantime, or did not respond.
pub(super) async fn from_member(member: &mut MemberClient, orchestrator: &Orchestrator) -> Option<Search> {
    let url = orchestrator.spec.backup.as_ref().map(|backup| backup.url.as_str());
    let (backups, search) = match member.search(url, &format!("{}-", orchestrator.name_any())).await {
        Ok(response) => response,
        Err(error) => return from_error(&error, url.is_some()),
    };
    Some(match search {
        Some(search) if !search.storage_error.is_empty() => Search::StorageUnreadable(search.storage_error),
        search => Search::Found(Found { backups, clusters: search.map(|search| search.clusters) }),
    })
}

fn from_error(error: &Error, has_backup_url: bool) -> Option<Search> {
    let Error::Cluster { source, .. } = error else { return None };
    match source.code() {
        Code::FailedPrecondition => None,
        _failed if has_backup_url => Some(Search::BackupsUnreadable(error.message())),
        // An older member ignores the search, and rejects a listing without a URL.
        Code::InvalidArgument => Some(Search::Found(Found::default())),
        _no_response => None,
    }
}
