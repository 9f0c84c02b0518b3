//! Removes and restores users, and records logins in the cluster so that all web servers agree on them.

use futures::future::BoxFuture;
use protocol::v1;
use types::{Name, Tenant};

use crate::{Cluster, ErrorKind, Result, call::TIMEOUT};

impl Cluster {
    /// Ends a user's sessions and tokens, and rejects the user's certificates. If `tenant` is `None`, the removal
    /// covers all tenants that the caller administers.
    pub fn remove_user<'a>(
        &'a self,
        tenant: Option<&'a Tenant>,
        name: &'a Name,
    ) -> BoxFuture<'a, Result<v1::RemoveUserResponse>> {
        Box::pin(async move {
            let request = v1::RemoveUserRequest { tenant: scope(tenant), name: name.to_string() };
            self.call(&format!("remove user {name}"), TIMEOUT, request).await
        })
    }

    /// Lets a removed user log in again. `tenant` is as in [`Cluster::remove_user`].
    pub fn restore_user<'a>(
        &'a self,
        tenant: Option<&'a Tenant>,
        name: &'a Name,
    ) -> BoxFuture<'a, Result<v1::RestoreUserResponse>> {
        Box::pin(async move {
            let request = v1::RestoreUserRequest { tenant: scope(tenant), name: name.to_string() };
            self.call(&format!("restore user {name}"), TIMEOUT, request).await
        })
    }

    /// Lists the users that the cluster knows. `tenant` is as in [`Cluster::remove_user`].
    pub fn users<'a>(&'a self, tenant: Option<&'a Tenant>) -> BoxFuture<'a, Result<v1::ListUsersResponse>> {
        Box::pin(async move {
            let request = v1::ListUsersRequest { tenant: scope(tenant) };
            self.call("list users", TIMEOUT, request).await
        })
    }

    /// Lists the names of the known users who can triage the tenant's findings. The list is empty if the leader runs a
    /// release without this call.
    pub fn assignees(&self) -> BoxFuture<'_, Result<Vec<String>>> {
        Box::pin(async move {
            let request = v1::ListAssigneesRequest { tenant: self.tenant().to_string() };
            let response = if_supported(self.call("list assignees", TIMEOUT, request).await)?;
            Ok(response.unwrap_or_default().names)
        })
    }

    /// Records a login. Returns `None` if a member runs a release that has no access ledger.
    ///
    /// The client must have the role `router`, and must not be calling on behalf of a user.
    pub fn start_login(&self, request: v1::StartLoginRequest) -> BoxFuture<'_, Result<Option<v1::StartLoginResponse>>> {
        Box::pin(async move { if_supported(self.call("record the login", TIMEOUT, request).await) })
    }

    /// Checks whether a session has ended. The required role and `None` are as in [`Cluster::start_login`].
    pub fn check_login(&self, request: v1::CheckLoginRequest) -> BoxFuture<'_, Result<Option<v1::CheckLoginResponse>>> {
        Box::pin(async move { if_supported(self.call("check the session", TIMEOUT, request).await) })
    }

    /// Records logouts, used links and roles. The required role and `None` are as in [`Cluster::start_login`].
    pub fn record_access(
        &self,
        request: v1::RecordAccessRequest,
    ) -> BoxFuture<'_, Result<Option<v1::RecordAccessResponse>>> {
        Box::pin(async move { if_supported(self.call("update the access ledger", TIMEOUT, request).await) })
    }
}

fn scope(tenant: Option<&Tenant>) -> String {
    tenant.map(ToString::to_string).unwrap_or_default()
}

fn if_supported<T>(response: Result<T>) -> Result<Option<T>> {
    match response {
        Err(error) if error.kind() == ErrorKind::Unsupported => Ok(None),
        response => response.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Error, cluster::REQUEST_TIMEOUT};

    #[test]
    fn only_an_older_release_counts_as_having_no_ledger() {
        assert_eq!(if_supported(Ok(7)).unwrap(), Some(7));
        assert_eq!(if_supported::<u32>(Err(Error::Unsupported { operation: String::new() })).unwrap(), None);
        let unreachable = if_supported::<u32>(Err(Error::Timeout(REQUEST_TIMEOUT)));
        assert_eq!(unreachable.unwrap_err().kind(), ErrorKind::Unavailable);
    }
}
