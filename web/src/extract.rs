//! Request extractors that report failures as an [`ApiError`]. They also limit a body's size and time out stalled
//! bodies.

use std::time::Duration;

use axum::{
    Extension,
    body::{Body, Bytes},
    extract::{FromRequest, FromRequestParts, Request},
    http::{header, request::Parts},
    response::{IntoResponse, Response},
};
use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use serde::{Serialize, de::DeserializeOwned};
use service::budget::TooSlow;
use tokio::time::timeout;

use crate::{ApiError, ErrorCode, memory};

const DEFAULT_JSON_BYTES: u64 = 1 << 20;
/// Maximum number of values in a JSON body, so that parsing cannot multiply its size. No valid request has a tenth.
const MAX_JSON_VALUES: usize = 1_000_000;
/// Maximum pause between two chunks of a body.
const BODY_IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum length of a parse error's message. The limit is needed because the message may quote the input.
const MAX_MESSAGE_CHARS: usize = 500;

/// The maximum size of a route's JSON body.
#[derive(Clone, Copy, Debug)]
pub(crate) struct JsonLimit(u64);

/// Returns a layer that sets a route's size limit for JSON bodies to `bytes`. The default is 1 MiB.
pub(crate) fn json_limit(bytes: u64) -> Extension<JsonLimit> {
    Extension(JsonLimit(bytes))
}

/// A JSON request or response body.
#[derive(Debug)]
pub(crate) struct Json<T>(pub(crate) T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for Json<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        let content_type = request.headers().get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let media_type = content_type.and_then(|value| value.split(';').next()).unwrap_or_default();
        if !media_type.trim().eq_ignore_ascii_case("application/json") {
            return Err(ApiError::new(ErrorCode::UnsupportedMediaType, "set Content-Type to application/json"));
        }
        let limit = request.extensions().get().map_or(DEFAULT_JSON_BYTES, |JsonLimit(bytes)| *bytes);
        let mut bytes = Box::pin(memory::read_body(request.into_body(), limit)).await?;
        if blank_zero_fractions(&mut bytes) >= MAX_JSON_VALUES {
            return Err(ApiError::too_large(format!("the request body has more than {MAX_JSON_VALUES} values")));
        }
        parse_json(&bytes).map(Self)
    }
}

/// Overwrites the fraction of each whole number in `json` with spaces, so that `7.0` is read as `7`.
///
/// JSON Schema counts such a number as an integer, but serde does not. Positions in error messages stay the same.
/// Returns the number of commas between values, which the same pass can count.
fn blank_zero_fractions(json: &mut [u8]) -> usize {
    let mut commas = 0;
    let mut in_string = false;
    let mut index = 0;
    while index < json.len() {
        match json[index] {
            b'"' => in_string = !in_string,
            b'\\' if in_string => index += 1,
            b',' if !in_string => commas += 1,
            b'.' if !in_string && json[..index].last().is_some_and(u8::is_ascii_digit) => {
                let zeros = json[index + 1..].iter().take_while(|&&byte| byte == b'0').count();
                let end = index + 1 + zeros;
                if zeros > 0 && !matches!(json.get(end), Some(b'1'..=b'9' | b'e' | b'E')) {
                    json[index..end].fill(b' ');
                }
            }
            _ => {}
        }
        index += 1;
    }
    commas
}

fn parse_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ApiError> {
    let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
    // serde would also read a struct from an array of its fields.
    if !bytes.trim_ascii_start().starts_with(b"{") {
        return Err(ApiError::invalid("the request body must be a JSON object"));
    }
    let mut parser = serde_json::Deserializer::from_slice(bytes);
    let value = serde_path_to_error::deserialize(&mut parser).map_err(|error| invalid("request body", error))?;
    parser.end().map_err(|error| invalid("request body", error))?;
    Ok(value)
}

fn invalid(part: &str, error: impl ToString) -> ApiError {
    let reason: String = error.to_string().chars().take(MAX_MESSAGE_CHARS).collect();
    ApiError::invalid(format!("invalid {part}: {reason}"))
}

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        match serde_json::to_vec(&self.0) {
            Ok(body) => ([(header::CONTENT_TYPE, "application/json")], body).into_response(),
            Err(error) => ApiError::internal(&error).into_response(),
        }
    }
}

/// The parameters in the query string.
#[derive(Debug)]
pub(crate) struct Query<T>(pub(crate) T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequestParts<S> for Query<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let query = axum::extract::Query::try_from_uri(&parts.uri).map_err(|rejection| {
            invalid("query", rejection.body_text().trim_start_matches("Failed to deserialize query string: "))
        })?;
        Ok(Self(query.0))
    }
}

/// Extracts the URL path parameters into the struct `T`. The struct may omit the tenant parameter.
#[derive(Debug)]
pub(crate) struct Path<T>(pub(crate) T);

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for Path<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let path = axum::extract::Path::from_request_parts(parts, state).await;
        let path =
            path.map_err(|rejection| invalid("path", rejection.body_text().trim_start_matches("Invalid URL: ")))?;
        Ok(Self(path.0))
    }
}

/// A request body reader that fails if the body exceeds a size limit or stalls.
#[derive(Debug)]
pub(crate) struct LimitedBody {
    body: Body,
    limit: u64,
    received: u64,
}

impl LimitedBody {
    /// Limits `body` to `limit` bytes. Fails at once if its `Content-Length` is larger.
    pub(crate) fn new(body: Body, limit: u64) -> Result<Self, ApiError> {
        if body.size_hint().lower() > limit {
            return Err(too_large(limit));
        }
        Ok(Self { body, limit, received: 0 })
    }

    /// Returns the next chunk, or `None` at the end of the body.
    pub(crate) async fn next_chunk(&mut self) -> Result<Option<Bytes>, ApiError> {
        loop {
            let frame = timeout(BODY_IDLE_TIMEOUT, self.body.frame()).await;
            let frame = frame.map_err(|_| ApiError::new(ErrorCode::RequestTimeout, "the request body stalled"))?;
            let Some(frame) = frame else { return Ok(None) };
            let frame = frame.map_err(|error| {
                let code = if TooSlow::caused(&error) { ErrorCode::RequestTimeout } else { ErrorCode::InvalidInput };
                ApiError::new(code, format!("failed to read the request body: {error}"))
            })?;
            if let Ok(chunk) = frame.into_data() {
                self.received += chunk.len() as u64;
                return if self.received > self.limit { Err(too_large(self.limit)) } else { Ok(Some(chunk)) };
            }
        }
    }

    pub(crate) async fn read_to_end(mut self) -> Result<Vec<u8>, ApiError> {
        let mut bytes = Vec::new();
        while let Some(chunk) = self.next_chunk().await? {
            bytes.extend_from_slice(&chunk);
        }
        Ok(bytes)
    }
}

pub(crate) fn too_large(limit: u64) -> ApiError {
    ApiError::too_large(format!("the request body exceeds the limit of {limit} bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commas_in_strings_separate_no_values() {
        assert_eq!(blank_zero_fractions(&mut br#"{"a":"1,\",2","b":[1,2]}"#.to_vec()), 2);
    }

    #[test]
    fn only_whole_numbers_lose_their_fraction() {
        for (json, expected) in [
            (r#"{"a":7.0,"b":[-12.000]}"#, r#"{"a":7  ,"b":[-12    ]}"#),
            (r#"{"a":7.01,"b":7.0e2,"c":7.}"#, r#"{"a":7.01,"b":7.0e2,"c":7.}"#),
            (r#"{"1.0":"\"2.0\\","b":3.0}"#, r#"{"1.0":"\"2.0\\","b":3  }"#),
            (r#".0 "\"#, r#".0 "\"#),
        ] {
            let mut bytes = json.as_bytes().to_vec();
            blank_zero_fractions(&mut bytes);
            assert_eq!(String::from_utf8(bytes).unwrap(), expected);
        }
    }
}
