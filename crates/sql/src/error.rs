//! The errors of SQL queries.

use client::ErrorKind;

/// A result whose error is an [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// A failure to load or run a query.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The query is invalid.
    #[error(transparent)]
    Query(#[from] QueryError),
    /// The tables could not be fetched from the cluster.
    #[error(transparent)]
    Client(#[from] client::Error),
    #[error("failed to load the tables: the member sent an invalid response")]
    InvalidResponse,
    #[error("the member runs a newer release and sent data that this client cannot read; upgrade the client")]
    UnknownPart,
    /// The leader did not send all rows of `partly_scanned`. The text says why.
    #[error("failed to list the partly scanned files: {0}")]
    PartlyScanned(String),
    /// The temporary database failed, for example because its disk is full.
    #[error("failed to load the tables into SQLite")]
    Database(#[from] rusqlite::Error),
}

/// An error caused by the query itself, such as invalid syntax or an arithmetic overflow.
#[derive(Debug, thiserror::Error)]
pub enum QueryError {
    #[error("the query is empty")]
    Empty,
    #[error("only one query at a time is allowed")]
    MultipleStatements,
    #[error("only SELECT is allowed; the tables are read-only")]
    NotSelect,
    #[error("{message}; the tables are {}", .tables.join(", "))]
    UnknownTable { message: String, tables: Vec<String> },
    #[error("{0}; strings must be in 'single quotes'")]
    UnknownColumn(String),
    /// Any other error from SQLite, such as a syntax error, a malformed JSON path or an overflow.
    #[error("{0}")]
    Other(String),
}

impl Error {
    /// Returns the category of this error.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Query(_) => ErrorKind::InvalidInput,
            Self::Client(error) => error.kind(),
            Self::UnknownPart => ErrorKind::Unsupported,
            Self::InvalidResponse | Self::PartlyScanned(_) | Self::Database(_) => ErrorKind::Internal,
        }
    }
}
