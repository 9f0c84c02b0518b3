//! Authenticates local users by their Unix account.
//!
//! The cluster's owner and root always have access. Members of the cluster directory's group have access if the
//! directory is group-readable. The directory's permissions are checked on every connection, so `chmod` takes effect
//! immediately.

use std::{
    ffi::CString,
    fs, io,
    net::SocketAddr,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use nix::unistd::{Gid, Group, Uid, User, getgrouplist};
use rustix::process::geteuid;

use crate::peer_uid;

/// Mode bits that let the group list and enter a directory.
const GROUP_READ_MODE: u32 = 0o050;

#[derive(Clone, Debug)]
pub struct Accounts {
    dir: PathBuf,
}

/// Error for an account without access. Its message explains how to grant access.
#[derive(Debug, thiserror::Error)]
#[error(
    "this cluster belongs to the account {owner}, and {account} may not use it; {owner} or root can \
     grant access to a group with: dragnet up --group GROUP"
)]
pub struct AccessDenied {
    owner: String,
    account: String,
}

/// The reason why a connection is rejected.
#[derive(Debug, thiserror::Error)]
pub enum AuthError {
    #[error(transparent)]
    Account(#[from] AccessDenied),
    #[error("this cluster accepts only connections from its own machine")]
    NotLocal,
    #[error("failed to find the account that owns this connection: {0}")]
    Lookup(io::Error),
}

impl Accounts {
    pub fn for_dir(dir: PathBuf) -> Self {
        Self { dir }
    }

    /// Returns the user ID of the account that opened a TCP connection, if that account has access. Blocks, like
    /// [`Self::check`].
    pub fn authenticate(&self, client: SocketAddr, server: SocketAddr) -> Result<u32, AuthError> {
        let owner = peer_uid::owner(client, server).map_err(|error| {
            tracing::warn!(%error, "failed to find the account that owns a connection");
            AuthError::Lookup(error)
        });
        let account = owner?.ok_or(AuthError::NotLocal)?;
        self.check(account)?;
        Ok(account)
    }

    /// Checks that a user ID has access. This call blocks, possibly for a long time if accounts come from a directory
    /// service.
    pub fn check(&self, account: u32) -> Result<(), AccessDenied> {
        let owner = geteuid().as_raw();
        if account == 0 || account == owner || is_in_dir_group(&self.dir, account).unwrap_or(false) {
            return Ok(());
        }
        Err(AccessDenied { owner: name(owner), account: name(account) })
    }
}

/// Resolves a group name or number to its ID. Returns `None` if there is no such group.
pub fn group_id(group: &str) -> io::Result<Option<u32>> {
    let found = match group.parse() {
        Ok(number) => Group::from_gid(Gid::from_raw(number))?,
        Err(_) => Group::from_name(group)?,
    };
    Ok(found.map(|group| group.gid.as_raw()))
}

/// Returns the directory's group ID if that group can read the directory.
fn readable_group(dir: &Path) -> io::Result<Option<u32>> {
    let dir = fs::metadata(dir)?;
    Ok((dir.permissions().mode() & GROUP_READ_MODE == GROUP_READ_MODE).then_some(dir.gid()))
}

fn is_in_dir_group(dir: &Path, account: u32) -> io::Result<bool> {
    let Some(group) = readable_group(dir)? else { return Ok(false) };
    let Some(user) = User::from_uid(Uid::from_raw(account))? else { return Ok(false) };
    let groups = getgrouplist(&CString::new(user.name)?, user.gid)?;
    Ok(groups.contains(&Gid::from_raw(group)))
}

/// Returns the display name of a user ID.
pub fn name(account: u32) -> String {
    match User::from_uid(Uid::from_raw(account)) {
        Ok(Some(user)) => user.name,
        Ok(None) | Err(_) => format!("number {account}"),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::chown;

    use super::*;

    /// Returns an account that exists on every system and owns no test directory.
    fn nobody() -> User {
        User::from_name("nobody").unwrap().unwrap()
    }

    #[test]
    fn allows_owner_and_root_and_tells_others_how_to_get_access() {
        let dir = tempfile::tempdir().unwrap();
        let accounts = Accounts::for_dir(dir.path().to_owned());
        accounts.check(geteuid().as_raw()).unwrap();
        accounts.check(0).unwrap();
        let message = accounts.check(nobody().uid.as_raw()).unwrap_err().to_string();
        assert!(message.contains("nobody may not") && message.contains("dragnet up --group"), "{message}");
    }

    #[test]
    #[ignore = "needs root; run by `make e2e`"]
    fn allows_group_members_while_the_group_can_read_the_directory() {
        let dir = tempfile::tempdir().unwrap();
        let (accounts, nobody) = (Accounts::for_dir(dir.path().to_owned()), nobody());
        if chown(dir.path(), None, Some(nobody.gid.as_raw())).is_err() {
            return testkit::skip("only root can change a directory's group");
        }
        let mode = |mode| fs::set_permissions(dir.path(), fs::Permissions::from_mode(mode)).unwrap();
        mode(0o750);
        accounts.check(nobody.uid.as_raw()).unwrap();
        mode(0o700);
        accounts.check(nobody.uid.as_raw()).unwrap_err();
    }
}
