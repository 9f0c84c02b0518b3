//! Reads the indicators in a file that a user brings. Plain text is read in this process, and every other format in a
//! sandboxed one.
//!
//! The calls block, and may start this executable as a [`compiler`] process. Its `main` must call
//! [`run_if_child`](crate::run_if_child).

use std::{
    io::{self, Read},
    time::Duration,
};

pub use document_types::{Document, MAX_DOCUMENT_BYTES};
use indicators::Limits;
use rules::Opened;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    compiler,
    wire::operation::{OPEN_LIST, READ},
};

const SANDBOX_LIMITS: compiler::Limits = compiler::Limits::new(Duration::from_secs(60));

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to read {name}: {reason}")]
    Refused { name: String, reason: document_types::Error },
    #[error("failed to read {name}")]
    Io { name: String, source: io::Error },
    #[error("failed to open {name} in the sandbox")]
    Sandbox { name: String, source: compiler::Error },
}

/// The file in a request to the sandboxed process.
#[derive(Serialize, Deserialize)]
pub struct File {
    pub name: String,
    #[serde(with = "rules::as_bytes")]
    pub bytes: Vec<u8>,
}

/// Reads the indicators in a file of any format. `name` appears in errors, and is a hint for the format.
pub fn read(name: &str, bytes: Vec<u8>, limits: Limits) -> Result<Document, Error> {
    if sniff::document::is_container(name, &bytes) {
        return call(READ, name, bytes, limits);
    }
    let reading = indicators::read(&bytes, limits).map_err(|reason| refused(name, reason.into()))?;
    Ok(Document { reading, ..Document::default() })
}

/// Like [`read`], for a file or a pipe. Stops reading it once it exceeds the size limits.
pub fn read_from(name: &str, input: impl Read, limits: Limits) -> Result<Document, Error> {
    let (mut bytes, limit) = (Vec::new(), limits.bytes.max(MAX_DOCUMENT_BYTES) as u64);
    let result = input.take(limit.saturating_add(1)).read_to_end(&mut bytes);
    result.map_err(|source| Error::Io { name: name.to_owned(), source })?;
    read(name, bytes, limits)
}

/// Opens a compressed file or a document that is loaded as rules or as a hash list. Returns `None` for plain text.
pub fn try_open_list(name: &str, bytes: &[u8]) -> Result<Option<Opened>, Error> {
    if sniff::document::is_list_container(name, bytes) { call(OPEN_LIST, name, bytes.to_vec(), ()) } else { Ok(None) }
}

/// [`try_open_list`] as a [`rules::Opener`].
pub fn open_list(name: &str, bytes: &[u8]) -> Result<Option<Opened>, String> {
    try_open_list(name, bytes).map_err(|error| match error {
        Error::Refused { reason, .. } => reason.to_string(),
        Error::Io { source, .. } => source.to_string(),
        Error::Sandbox { source, .. } => format!("it cannot be opened in the sandbox ({source})"),
    })
}

fn call<A: DeserializeOwned>(operation: &str, name: &str, bytes: Vec<u8>, options: impl Serialize) -> Result<A, Error> {
    document_types::check_size(&bytes).map_err(|reason| refused(name, reason))?;
    let request = (File { name: name.to_owned(), bytes }, options);
    let response = match compiler::call_limited(operation, &request, SANDBOX_LIMITS) {
        Ok(response) => response,
        Err(compiler::Error::TimedOut { limit }) => {
            Err(document_types::Error::Limit(format!("reading it takes more than {} s; split it", limit.as_secs())))
        }
        Err(error) if error.is_crash() => Err(document_types::Error::Unreadable(format!(
            "it is damaged, or needs more than {} GiB of memory; paste its text instead",
            SANDBOX_LIMITS.memory_bytes >> 30
        ))),
        Err(source) => return Err(Error::Sandbox { name: name.to_owned(), source }),
    };
    response.map_err(|reason| refused(name, reason))
}

fn refused(name: &str, reason: document_types::Error) -> Error {
    Error::Refused { name: name.to_owned(), reason }
}
