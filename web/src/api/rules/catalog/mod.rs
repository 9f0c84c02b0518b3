//! Routes that list the rules of all rulesets, and that act on a selection of them.

mod bulk;
mod cache;
mod copy;
mod list;
mod refresh;
mod selection;

use utoipa_axum::{
    router::{OpenApiRouter, UtoipaMethodRouterExt as _},
    routes,
};

pub(crate) use self::cache::Catalog;
use crate::{AppState, json_limit};

/// Size limit of a request with a selection. It fits 2,000 rules with the longest names and namespaces.
const MAX_SELECTION_BYTES: u64 = 4 << 20;

pub(super) fn routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::new()
        .routes(routes!(list::find))
        .routes(routes!(bulk::change).layer(json_limit(MAX_SELECTION_BYTES)))
        .routes(routes!(copy::copy).layer(json_limit(MAX_SELECTION_BYTES)))
}
