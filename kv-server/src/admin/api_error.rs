//! Error responses of the admin API, as JSON: `{"error": "..", "code": ".."}`.

use axum::{
    Json,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use kv_admin::{ErrorCode, ErrorResponse};

use crate::manage::VersionError;

#[derive(Debug)]
pub(super) struct ApiError(ErrorResponse);

impl ApiError {
    pub(super) fn new(code: ErrorCode, error: impl Into<String>) -> Self {
        Self(ErrorResponse { error: error.into(), code })
    }

    pub(super) fn forbidden(error: &str) -> Self {
        Self::new(ErrorCode::Forbidden, error)
    }

    pub(super) fn unauthorized(error: &str) -> Self {
        Self::new(ErrorCode::Unauthorized, error)
    }

    pub(super) fn status(&self) -> StatusCode {
        match self.0.code {
            ErrorCode::InvalidRequest => StatusCode::BAD_REQUEST,
            ErrorCode::Unauthorized => StatusCode::UNAUTHORIZED,
            ErrorCode::Forbidden => StatusCode::FORBIDDEN,
            ErrorCode::UnknownDataset | ErrorCode::VersionNotFound => StatusCode::NOT_FOUND,
            ErrorCode::Unversioned
            | ErrorCode::Pinned
            | ErrorCode::NothingReady
            | ErrorCode::NoPreviousVersion
            | ErrorCode::NotOpen
            | ErrorCode::Owned
            | ErrorCode::NotOwned
            | ErrorCode::StaleGeneration
            | ErrorCode::NotDesired
            | ErrorCode::TopologyRejected => StatusCode::CONFLICT,
            ErrorCode::NotReady | ErrorCode::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            ErrorCode::InvalidManifest | ErrorCode::Internal | ErrorCode::Unknown => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }
}

impl From<VersionError> for ApiError {
    fn from(error: VersionError) -> Self {
        Self::new(error.code(), telemetry::chain(&error))
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        (self.status(), Json(self.0)).into_response()
    }
}
