//! Temporary files for uploads and downloads, and limits on their number and rate.
//!
//! A worker is reserved while a file is transferred between this server and the cluster. Buffering the file on disk
//! keeps a slow HTTP client from tying up that worker.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use ::types::Digest;
use axum::body::Body;
use futures::{Stream, stream};
use protocol::files::DOWNLOAD_CHUNK_BYTES;
use sha2::{Digest as _, Sha256};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    task::spawn_blocking,
    time::Instant,
};
use types::Lock as _;

use crate::{ApiError, ErrorCode, LimitedBody, Scope};

/// Maximum number of concurrent uploads and downloads. With this limit, uploads take at most 8 GiB of disk space.
const MAX_TRANSFERS: usize = 16;
/// Maximum number of concurrent transfers for one API token, or for a user's sessions.
const MAX_TRANSFERS_PER_CLIENT: usize = 4;
/// Maximum number of concurrent transfers for all API tokens of one user.
const MAX_TOKEN_TRANSFERS_PER_USER: usize = 8;
/// Maximum number of transfers that a client may start in each [`RATE_WINDOW`].
const MAX_STARTS_PER_WINDOW: u32 = 600;
const RATE_WINDOW: Duration = Duration::from_secs(60);

#[derive(Debug, thiserror::Error)]
#[error("failed to create the directory {}", .dir.display())]
pub(super) struct CreateError {
    dir: PathBuf,
    source: io::Error,
}

pub(crate) struct Spool {
    dir: PathBuf,
    users: Users,
}

/// A user, and the ID of the API token that the user sent.
pub(crate) type Client = (String, Option<String>);

/// Counts each client's file transfers. A client is tracked while a transfer is in progress or its rate limit window is
/// open.
#[derive(Clone, Default)]
struct Users(Arc<Mutex<BTreeMap<Client, Usage>>>);

struct Usage {
    active: usize,
    window_start: Instant,
    starts: u32,
}

/// A permit for one upload or download. Hold the permit for as long as the transfer's temporary file is open.
pub(crate) struct Permit {
    users: Users,
    client: Client,
}

/// A request body on disk.
pub(crate) struct Received {
    pub(crate) file: Arc<File>,
    pub(crate) size: u64,
    pub(super) sha256: Digest,
    _permit: Permit,
}

impl Spool {
    pub(super) fn new(dir: PathBuf) -> Result<Self, CreateError> {
        match fs::create_dir_all(&dir) {
            Ok(()) => Ok(Self { dir, users: Users::default() }),
            Err(source) => Err(CreateError { dir, source }),
        }
    }

    /// Creates the temporary file for an upload or download, and acquires a permit. The file has no name, so it
    /// disappears when it is closed or the server crashes.
    pub(super) async fn create(&self, scope: &Scope) -> Result<(File, Permit), ApiError> {
        self.create_for(client_of(scope)).await
    }

    pub(crate) async fn create_for(&self, client: Client) -> Result<(File, Permit), ApiError> {
        let permit = self.users.admit(client, Instant::now())?;
        let dir = self.dir.clone();
        Ok((spawn_blocking(move || tempfile::tempfile_in(dir)).await?.map_err(disk_error)?, permit))
    }

    /// Writes a request body of at most `limit` bytes to disk.
    pub(super) async fn receive(&self, scope: &Scope, body: Body, limit: u64) -> Result<Received, ApiError> {
        self.receive_from(client_of(scope), body, limit).await
    }

    pub(crate) async fn receive_from(&self, client: Client, body: Body, limit: u64) -> Result<Received, ApiError> {
        let mut body = LimitedBody::new(body, limit)?;
        let (file, permit) = self.create_for(client).await?;
        let (mut file, mut hasher, mut size) = (tokio::fs::File::from_std(file), Sha256::new(), 0);
        while let Some(chunk) = body.next_chunk().await? {
            hasher.update(&chunk);
            size += chunk.len() as u64;
            file.write_all(&chunk).await.map_err(disk_error)?;
        }
        file.flush().await.map_err(disk_error)?;
        let sha256 = Digest::from_bytes(hasher.finalize().into());
        Ok(Received { file: Arc::new(file.into_std().await), size, sha256, _permit: permit })
    }
}

fn client_of(scope: &Scope) -> Client {
    (scope.identity().name.to_string(), scope.token_id().map(str::to_owned))
}

/// Returns the rest of a file as the chunks of a response.
pub(crate) fn file_body(file: File, permit: Permit) -> impl Stream<Item = io::Result<Vec<u8>>> {
    stream::try_unfold((tokio::fs::File::from_std(file), permit), |(mut file, permit)| async move {
        let mut chunk = Vec::with_capacity(DOWNLOAD_CHUNK_BYTES);
        io::Result::Ok((file.read_buf(&mut chunk).await? > 0).then_some((chunk, (file, permit))))
    })
}

pub(super) fn disk_error(error: io::Error) -> ApiError {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            ApiError::unavailable("the web server's state directory has no space for the file")
        }
        _ => ApiError::internal(&error),
    }
}

impl Users {
    fn admit(&self, client: Client, now: Instant) -> Result<Permit, ApiError> {
        let mut users = self.0.locked();
        users.retain(|_, usage| usage.active > 0 || now < usage.window_start + RATE_WINDOW);
        if users.values().map(|usage| usage.active).sum::<usize>() >= MAX_TRANSFERS {
            return Err(ApiError::unavailable("the web server is busy with other transfers; try again"));
        }
        let tokens = users.iter().filter(|((user, token), _)| *user == client.0 && token.is_some());
        if client.1.is_some() && tokens.map(|(_, usage)| usage.active).sum::<usize>() >= MAX_TOKEN_TRANSFERS_PER_USER {
            let message = format!(
                "a user's API tokens may together transfer {MAX_TOKEN_TRANSFERS_PER_USER} files at a time; try again"
            );
            return Err(ApiError::new(ErrorCode::RateLimited, message));
        }
        let usage = users.entry(client.clone()).or_insert(Usage { active: 0, window_start: now, starts: 0 });
        if now >= usage.window_start + RATE_WINDOW {
            (usage.window_start, usage.starts) = (now, 0);
        }
        if usage.active >= MAX_TRANSFERS_PER_CLIENT || usage.starts >= MAX_STARTS_PER_WINDOW {
            let message = format!(
                "a user or an API token may transfer {MAX_TRANSFERS_PER_CLIENT} files at a time and \
                 {MAX_STARTS_PER_WINDOW} per minute; to scan many files, add a corpus"
            );
            return Err(ApiError::new(ErrorCode::RateLimited, message));
        }
        usage.active += 1;
        usage.starts += 1;
        Ok(Permit { users: self.clone(), client })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if let Some(usage) = self.users.0.locked().get_mut(&self.client) {
            usage.active -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(users: &Users, user: &str, now: Instant) -> Option<ErrorCode> {
        users.admit((user.to_owned(), None), now).err().map(|error| error.code)
    }

    #[test]
    fn concurrent_transfers_are_limited_per_user_and_in_total() {
        let (users, now) = (Users::default(), Instant::now());
        let admit = |index: usize| users.admit(((index / MAX_TRANSFERS_PER_CLIENT).to_string(), None), now).unwrap();
        let mut permits: Vec<_> = (0..MAX_TRANSFERS).map(admit).collect();
        assert_eq!(refusal(&users, "other", now), Some(ErrorCode::Unavailable));
        permits.pop();
        assert_eq!(refusal(&users, "0", now), Some(ErrorCode::RateLimited));
        assert_eq!(refusal(&users, "other", now), None);
    }

    #[test]
    fn tokens_have_their_own_limit_and_leave_room_for_their_owner() {
        let (users, now) = (Users::default(), Instant::now());
        let admit = |token: &str| -> Vec<Permit> {
            (0..10).filter_map(|_| users.admit(("analyst".to_owned(), Some(token.to_owned())), now).ok()).collect()
        };
        let permits = ["a", "b", "c"].map(admit);
        assert_eq!(permits.each_ref().map(Vec::len), [4, 4, 0]);
        assert_eq!(refusal(&users, "analyst", now), None);
    }

    #[test]
    fn rate_limit_ends_with_its_window() {
        let (users, now) = (Users::default(), Instant::now());
        assert!((0..MAX_STARTS_PER_WINDOW).all(|_| refusal(&users, "analyst", now).is_none()));
        assert_eq!(refusal(&users, "analyst", now), Some(ErrorCode::RateLimited));
        assert_eq!(refusal(&users, "analyst", now + RATE_WINDOW), None);
    }
}
