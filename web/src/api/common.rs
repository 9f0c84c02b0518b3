//! Types that several features use in their requests and responses.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use types::{Conventions, Engine};
use utoipa::ToSchema;

use crate::ApiError;

/// One page of a list.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Page<T> {
    pub(crate) items: Vec<T>,
    /// The `cursor` parameter that requests the next page, or null on the last page.
    #[schema(required)]
    pub(crate) next_cursor: Option<String>,
}

impl<T> Page<T> {
    /// Returns the only page of a short list.
    pub(crate) fn all(items: Vec<T>) -> Self {
        Self { items, next_cursor: None }
    }
}

/// A time in RFC 3339 format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[schema(value_type = String, format = DateTime)]
pub(crate) struct Time(pub(crate) Timestamp);

impl Time {
    /// Converts milliseconds since the Unix epoch. Times after the year 9999 saturate.
    pub(crate) fn from_ms(ms: u64) -> Self {
        Self(i64::try_from(ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()).unwrap_or(Timestamp::MAX))
    }

    /// Converts a Protobuf time field, in which 0 means that there is no time.
    pub(crate) fn from_optional_ms(ms: u64) -> Option<Self> {
        (ms > 0).then(|| Self::from_ms(ms))
    }

    /// Returns milliseconds since the Unix epoch, or 0 for earlier times.
    pub(crate) fn as_ms(self) -> u64 {
        u64::try_from(self.0.as_millisecond()).unwrap_or(0)
    }
}

impl From<types::Timestamp> for Time {
    fn from(time: types::Timestamp) -> Self {
        Self::from_ms(time.0)
    }
}

/// An admin's approval for the cluster to contact an alert destination or a feed's source.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Approval {
    pub(crate) user: String,
    pub(crate) at: Time,
}

impl From<client::alerts::Approval> for Approval {
    fn from(approval: client::alerts::Approval) -> Self {
        Self { user: approval.user, at: approval.at.into() }
    }
}

/// A user's role. Each role includes the permissions of the roles listed before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub(crate) enum UserRole {
    Viewer,
    Analyst,
    Curator,
    Admin,
}

impl UserRole {
    /// Returns the user role that equals `role`, or `None` for the role of a program.
    pub(crate) fn from_role(role: auth::identity::Role) -> Option<Self> {
        [Self::Viewer, Self::Analyst, Self::Curator, Self::Admin].into_iter().find(|user| role == (*user).into())
    }
}

impl From<UserRole> for auth::identity::Role {
    fn from(role: UserRole) -> Self {
        match role {
            UserRole::Viewer => Self::Viewer,
            UserRole::Analyst => Self::Analyst,
            UserRole::Curator => Self::Curator,
            UserRole::Admin => Self::Admin,
        }
    }
}

/// Parses the `engine` field of a response from the cluster.
pub(crate) fn parse_engine(name: &str) -> Result<Engine, ApiError> {
    protocol::engine(name).map_err(|error| ApiError::internal(&error))
}

/// Parses the `conventions` field of a response from the cluster.
pub(crate) fn parse_conventions(name: &str) -> Result<Conventions, ApiError> {
    protocol::conventions(name).map_err(|error| ApiError::internal(&error))
}

/// Converts a Protobuf string field to an `Option`. An empty string becomes `None`.
pub(crate) fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}

/// Returns the number of items that the `limit` parameter requests: 1 to 1,000, and 100 by default.
pub(crate) fn page_size(limit: Option<u32>) -> Result<usize, ApiError> {
    match limit.unwrap_or(100) {
        limit @ 1..=1000 => Ok(limit as usize),
        _ => Err(ApiError::invalid("limit must be a number from 1 to 1000")),
    }
}

/// Parses a `cursor` parameter that consists of two numbers and a dot between them.
pub(crate) fn parse_cursor<T: std::str::FromStr>(cursor: &str) -> Result<(T, T), ApiError> {
    let numbers = cursor.split_once('.').and_then(|(first, second)| first.parse().ok().zip(second.parse().ok()));
    numbers.ok_or_else(invalid_cursor)
}

pub(crate) fn invalid_cursor() -> ApiError {
    ApiError::invalid("invalid cursor; use the next_cursor of the previous page")
}
