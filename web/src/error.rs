//! The error format that all API routes use: `{"error": {"code", "message"}}`.

use std::{error::Error, fmt::Display};

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use client::ErrorKind;
use serde::Serialize;
use utoipa::ToSchema;

/// The category of an error. Each has one HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ErrorCode {
    InvalidInput,
    Unauthenticated,
    PermissionDenied,
    NotFound,
    MethodNotAllowed,
    RequestTimeout,
    Conflict,
    Gone,
    TooLarge,
    UnsupportedMediaType,
    UnknownHost,
    RateLimited,
    Internal,
    Unsupported,
    Unavailable,
}

impl ErrorCode {
    fn status(self) -> StatusCode {
        match self {
            Self::InvalidInput => StatusCode::BAD_REQUEST,
            Self::Unauthenticated => StatusCode::UNAUTHORIZED,
            Self::PermissionDenied => StatusCode::FORBIDDEN,
            Self::NotFound => StatusCode::NOT_FOUND,
            Self::MethodNotAllowed => StatusCode::METHOD_NOT_ALLOWED,
            Self::RequestTimeout => StatusCode::REQUEST_TIMEOUT,
            Self::Conflict => StatusCode::CONFLICT,
            Self::Gone => StatusCode::GONE,
            Self::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Self::UnsupportedMediaType => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            Self::UnknownHost => StatusCode::MISDIRECTED_REQUEST,
            Self::RateLimited => StatusCode::TOO_MANY_REQUESTS,
            Self::Internal => StatusCode::INTERNAL_SERVER_ERROR,
            Self::Unsupported => StatusCode::NOT_IMPLEMENTED,
            Self::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

/// The reason why a request failed.
#[derive(Clone, Debug, Serialize, ToSchema, thiserror::Error)]
#[error("{message}")]
pub(crate) struct ApiError {
    pub(crate) code: ErrorCode,
    /// A human-readable description. Its wording may change between releases.
    pub(crate) message: String,
}

/// The body of every error response.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ErrorResponse {
    pub(crate) error: ApiError,
}

impl ApiError {
    pub(crate) fn new(code: ErrorCode, message: impl Display) -> Self {
        Self { code, message: message.to_string() }
    }

    pub(crate) fn invalid(message: impl Display) -> Self {
        Self::new(ErrorCode::InvalidInput, message)
    }

    pub(crate) fn unauthenticated(message: impl Display) -> Self {
        Self::new(ErrorCode::Unauthenticated, message)
    }

    pub(crate) fn forbidden(message: impl Display) -> Self {
        Self::new(ErrorCode::PermissionDenied, message)
    }

    pub(crate) fn not_found(message: impl Display) -> Self {
        Self::new(ErrorCode::NotFound, message)
    }

    pub(crate) fn conflict(message: impl Display) -> Self {
        Self::new(ErrorCode::Conflict, message)
    }

    pub(crate) fn too_large(message: impl Display) -> Self {
        Self::new(ErrorCode::TooLarge, message)
    }

    pub(crate) fn unavailable(message: impl Display) -> Self {
        Self::new(ErrorCode::Unavailable, message)
    }

    /// Logs an internal server failure, and returns a generic error that hides the failure's details from the client.
    pub(crate) fn internal(error: &dyn Error) -> Self {
        tracing::error!(error = telemetry::chain(error), "request failed");
        Self::new(ErrorCode::Internal, "internal error; the web server's log has the details")
    }
}

impl From<client::Error> for ApiError {
    fn from(error: client::Error) -> Self {
        let code = match error.kind() {
            ErrorKind::InvalidInput => ErrorCode::InvalidInput,
            // `Unauthenticated` means that the cluster rejected the web server's certificate, so logging in again would
            // not help the user.
            ErrorKind::Unauthenticated | ErrorKind::Unavailable => ErrorCode::Unavailable,
            ErrorKind::PermissionDenied => ErrorCode::PermissionDenied,
            ErrorKind::NotFound => ErrorCode::NotFound,
            ErrorKind::Conflict => ErrorCode::Conflict,
            ErrorKind::Unsupported => ErrorCode::Unsupported,
            ErrorKind::Internal => ErrorCode::Internal,
        };
        Self::new(code, telemetry::chain(&error))
    }
}

impl From<types::NameError> for ApiError {
    fn from(error: types::NameError) -> Self {
        Self::invalid(error)
    }
}

impl From<tokio::task::JoinError> for ApiError {
    fn from(error: tokio::task::JoinError) -> Self {
        Self::internal(&error)
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let code = self.code;
        let mut response = (code.status(), axum::Json(ErrorResponse { error: self })).into_response();
        let (name, value) = match code {
            ErrorCode::Unauthenticated => (header::WWW_AUTHENTICATE, "Bearer"),
            ErrorCode::RateLimited | ErrorCode::Unavailable => (header::RETRY_AFTER, "1"),
            _ => return response,
        };
        response.headers_mut().insert(name, HeaderValue::from_static(value));
        response
    }
}
