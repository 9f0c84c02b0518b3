//! Rulesets and their versions, and the checks and tests of a rule editor.

mod compiler;
mod drafts;
mod rulesets;
mod types;

use utoipa_axum::{
    router::{OpenApiRouter, UtoipaMethodRouterExt as _},
    routes,
};

pub(super) use self::compiler::Compiler;
use crate::{AppState, json_limit};

/// Size limit of a request that contains rule sources. It allows for the largest ruleset with every byte JSON-escaped,
/// plus the file paths.
const MAX_BODY_BYTES: u64 = 2 * ::types::MAX_RULESET_BYTES as u64 + (4 << 20);

pub(super) fn routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::new()
        .routes(routes!(rulesets::list))
        .routes(routes!(rulesets::get, rulesets::save, rulesets::update).layer(json_limit(MAX_BODY_BYTES)))
        .routes(routes!(rulesets::get_version))
        .routes(routes!(drafts::check).layer(json_limit(MAX_BODY_BYTES)))
        .routes(routes!(drafts::test).layer(json_limit(MAX_BODY_BYTES)))
        .routes(routes!(drafts::examples))
}
