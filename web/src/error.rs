//! The error format that all API routes use: `{"error": {"code", "message"}}`.

use std::{error::Error, fmt::Display};

use axum::{
    Extension,
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use client::ErrorKind;
use serde::Serialize;
use types::Name;
use utoipa::ToSchema;

use crate::refusals::{Check, Refusal};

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
    WorkerStarting,
    Busy,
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
            Self::Unavailable | Self::WorkerStarting | Self::Busy => StatusCode::SERVICE_UNAVAILABLE,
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
    /// The check to name in the audit log. `None` if the error is no refusal, or if the cluster has audited it.
    #[serde(skip)]
    pub(crate) check: Option<Check>,
    /// The name of the refused user, if the request is not authenticated.
    #[serde(skip)]
    pub(crate) user: Option<Name>,
}

/// The body of every error response.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ErrorResponse {
    pub(crate) error: ApiError,
}

impl ApiError {
    pub(crate) fn new(code: ErrorCode, message: impl Display) -> Self {
        let check = (code == ErrorCode::RateLimited).then_some(Check::RateLimit);
        Self { code, message: message.to_string(), check, user: None }
    }

    /// Records the error in the audit log when it is sent. The message must not quote the URI or a header, which can
    /// hold secrets.
    pub(crate) fn audited(self, check: Check) -> Self {
        Self { check: Some(check), ..self }
    }

    /// Names the user in the audit record of a request that is not authenticated.
    pub(crate) fn about(self, user: Name) -> Self {
        Self { user: Some(user), ..self }
    }

    pub(crate) fn invalid(message: impl Display) -> Self {
        Self::new(ErrorCode::InvalidInput, message)
    }

    pub(crate) fn unauthenticated(message: impl Display) -> Self {
        Self::new(ErrorCode::Unauthenticated, message)
    }

    pub(crate) fn forbidden(message: impl Display) -> Self {
        Self::new(ErrorCode::PermissionDenied, message).audited(Check::Authorize)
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
            _ if error.is_worker_starting() => ErrorCode::WorkerStarting,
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
        let refusal = self.check.map(|check| Refusal { check, reason: self.message.clone(), user: self.user.clone() });
        let mut response =
            (code.status(), refusal.map(Extension), axum::Json(ErrorResponse { error: self })).into_response();
        let (name, value) = match code {
            ErrorCode::Unauthenticated => (header::WWW_AUTHENTICATE, "Bearer"),
            ErrorCode::RateLimited | ErrorCode::Unavailable => (header::RETRY_AFTER, "1"),
            ErrorCode::Busy => (header::RETRY_AFTER, "2"),
            ErrorCode::WorkerStarting => (header::RETRY_AFTER, "5"),
            _ => return response,
        };
        response.headers_mut().insert(name, HeaderValue::from_static(value));
        response
    }
}

#[cfg(test)]
mod tests {
    use protocol::client::Error as CallError;

    use super::*;

    #[test]
    fn only_the_servers_own_refusals_are_audited() {
        let check = |error: ApiError| error.into_response().extensions().get::<Refusal>().map(|refusal| refusal.check);
        assert_eq!(check(ApiError::forbidden("no")), Some(Check::Authorize));
        assert_eq!(check(ApiError::new(ErrorCode::RateLimited, "no")), Some(Check::RateLimit));
        assert_eq!(check(ApiError::unauthenticated("log in")), None);
        let denied = CallError::Rejected(Box::new(tonic::Status::permission_denied("no")));
        assert_eq!(check(client::Error::request("list hunts")(denied).into()), None);
    }

    #[test]
    fn body_has_only_the_code_and_the_message() {
        let error = ApiError::forbidden("no").about("oncall".parse().unwrap());
        assert_eq!(serde_json::to_string(&error).unwrap(), r#"{"code":"permission_denied","message":"no"}"#);
    }

    #[test]
    fn starting_worker_asks_for_a_later_retry() {
        let response = ApiError::new(ErrorCode::WorkerStarting, "wait").into_response();
        assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(response.headers()[header::RETRY_AFTER], "5");
    }
}
