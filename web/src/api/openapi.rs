//! Builds the OpenAPI document. Each route supplies its own description, and this module adds the parts that all routes
//! share.

use std::sync::LazyLock;

use axum::{http::header, response::IntoResponse};
use serde_json::{Map, Value, json};
use utoipa::OpenApi;
use utoipa_axum::{router::OpenApiRouter, routes};

use super::PREFIX;
use crate::{AppState, error::ErrorResponse, http::CSRF_HEADER};

/// The errors that any operation can return.
const COMMON_ERRORS: [(&str, &str); 5] = [
    ("400", "A parameter or the body is invalid"),
    ("403", "The user's role or tenant does not allow the request, or it comes from another origin"),
    ("429", "The client has sent too many requests"),
    ("500", "The server or the cluster has failed"),
    (
        "503",
        "The cluster is unreachable, a server is busy (`busy`), or a worker is starting (`worker_starting`); retry",
    ),
];
const AUTHENTICATED_ERRORS: [(&str, &str); 2] =
    [("401", "The request has no valid API token or session"), ("501", "The cluster runs an older release")];
const BODY_ERRORS: [(&str, &str); 3] =
    [("408", "The body stalled"), ("413", "The body is too large"), ("415", "The body has the wrong Content-Type")];

/// The regular expression for valid names of tenants, corpora and rulesets.
pub(super) const NAME_PATTERN: &str = r"^[a-z0-9](\.?[a-z0-9-])*\.?[a-z0-9]$|^[a-z0-9]$";

/// The encoded document. All responses share it, because anyone may request it.
static DOCUMENT: LazyLock<String> = LazyLock::new(|| document().to_string());

#[derive(OpenApi)]
#[openapi(components(schemas(ErrorResponse)))]
struct Base;

pub(super) fn routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::with_openapi(Base::openapi()).routes(routes!(get_openapi))
}

/// Get this OpenAPI document
#[utoipa::path(get, path = "/openapi.json", operation_id = "get_openapi", tag = "session",
    responses((status = 200, description = "The document", body = Object)))]
async fn get_openapi() -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "application/json")], DOCUMENT.as_str())
}

pub(crate) fn document() -> Value {
    let mut document = json!(super::routes().into_openapi());
    document["info"] = json!({
        "title": "Dragnet HTTP API",
        "description": "Rulesets, corpora, hunts, findings and alerts. Every request is made as the authenticated user.",
        "version": "1",
        "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
    });
    document["servers"] = json!([{"url": PREFIX}]);
    document["security"] = json!([{"token": []}, {"session": []}]);
    document["components"]["securitySchemes"] = json!({
        "token": {"type": "http", "scheme": "bearer", "description": "An API token, from `dragnet token create`."},
        "session": {
            "type": "apiKey",
            "in": "cookie",
            "name": "__Host-dragnet_session",
            "description": format!(
                "A browser's session. The cookie's name depends on the scheme and port of the server's URL. Requests \
                 other than GET also need the header `{CSRF_HEADER}: dragnet`."
            ),
        },
    });
    for (path, item) in document["paths"].as_object_mut().into_iter().flatten() {
        for operation in item.as_object_mut().into_iter().flat_map(Map::values_mut) {
            complete(path, operation);
        }
    }
    document.sort_all_objects();
    document
}

/// Adds the tenant parameter, the security requirement and the errors to an operation.
fn complete(path: &str, operation: &mut Value) {
    if path.contains("{tenant}") {
        let tenant = json!({
            "name": "tenant",
            "in": "path",
            "required": true,
            "description": "The tenant's name.",
            "example": "default",
        });
        let others = operation["parameters"].as_array().into_iter().flatten().filter(|it| it["name"] != "tenant");
        operation["parameters"] = [tenant].into_iter().chain(others.cloned()).map(restrict_name).collect();
    }
    let mut errors = COMMON_ERRORS.to_vec();
    if path.starts_with("/auth/") || path == "/openapi.json" {
        operation["security"] = json!([]);
    } else {
        errors.extend(AUTHENTICATED_ERRORS);
    }
    if operation.get("requestBody").is_some() {
        errors.extend(BODY_ERRORS);
    }
    // Mark the body of a file upload as optional, because an empty file is indistinguishable from a missing body.
    if operation.pointer("/requestBody/content/application~1octet-stream").is_some() {
        operation["requestBody"]["required"] = false.into();
    }
    let Some(responses) = operation["responses"].as_object_mut() else { return };
    for (status, description) in errors {
        responses.entry(status).or_insert_with(|| json!({"description": description}));
    }
    for (_, response) in responses.iter_mut().filter(|(status, _)| status.starts_with(['4', '5'])) {
        response["content"] = json!({"application/json": {"schema": {"$ref": "#/components/schemas/ErrorResponse"}}});
    }
}

/// Sets the schema of a path parameter that names a tenant, a corpus, a ruleset, a report, a query or a destination.
fn restrict_name(mut parameter: Value) -> Value {
    if parameter["in"] == "path"
        && ["tenant", "name", "corpus", "ruleset", "report", "query"].iter().any(|it| parameter["name"] == *it)
    {
        parameter["schema"] = json!({"type": "string", "maxLength": types::Name::MAX_LEN, "pattern": NAME_PATTERN});
    }
    parameter
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, env, fs};

    use super::*;

    fn text() -> String {
        format!("{:#}\n", document())
    }

    #[test]
    fn committed_document_is_current() {
        let path = testkit::package_path("openapi.json");
        if env::var_os("DRAGNET_UPDATE_GOLDEN").is_some() {
            fs::write(&path, text()).unwrap();
        }
        let is_current = fs::read_to_string(path).is_ok_and(|committed| committed == text());
        assert!(is_current, "web/openapi.json is out of date; rerun with DRAGNET_UPDATE_GOLDEN=1");
    }

    #[test]
    fn operation_ids_are_unique_and_references_resolve() {
        let (document, mut ids) = (document(), BTreeSet::new());
        for item in document["paths"].as_object().unwrap().values() {
            for operation in item.as_object().unwrap().values() {
                assert!(ids.insert(operation["operationId"].as_str().unwrap()), "{}", operation["operationId"]);
            }
        }
        for reference in text().split("\"$ref\": \"#").skip(1).filter_map(|rest| rest.split('"').next()) {
            assert!(document.pointer(reference).is_some(), "{reference} is not defined");
        }
    }
}
