//! Error responses of the admin API, as JSON: `{"error": ".."}`.

use axum::{
    Json,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use serde_json::json;

use crate::manage;

#[derive(Debug)]
pub(super) struct ApiError {
    status: StatusCode,
    error: String,
}

impl ApiError {
    pub(super) fn new(status: StatusCode, error: impl Into<String>) -> Self {
        Self { status, error: error.into() }
    }

    pub(super) fn forbidden(error: &str) -> Self {
        Self::new(StatusCode::FORBIDDEN, error)
    }

    pub(super) fn unauthorized(error: &str) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, error)
    }

    #[cfg(test)]
    pub(super) fn status(&self) -> StatusCode {
        self.status
    }
}

impl From<manage::VersionError> for ApiError {
    fn from(error: manage::VersionError) -> Self {
        let status = match &error {
            manage::VersionError::UnknownDataset { .. } => StatusCode::NOT_FOUND,
            manage::VersionError::NotOpen { .. }
            | manage::VersionError::Unversioned { .. }
            | manage::VersionError::Pinned { .. }
            | manage::VersionError::NothingReady
            | manage::VersionError::NoPreviousVersion => StatusCode::CONFLICT,
            manage::VersionError::Manifest { .. }
            | manage::VersionError::Open { .. }
            | manage::VersionError::Warm { .. }
            | manage::VersionError::Panicked { .. } => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(status, telemetry::chain(&error))
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        (self.status, Json(json!({ "error": self.error }))).into_response()
    }
}
