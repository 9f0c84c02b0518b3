//! The HTTP API. Each module is one feature, with its routes and its request and response types.

mod audit;
pub(crate) mod common;
mod corpora;
mod destinations;
mod documents;
pub(crate) mod events;
mod feeds;
pub(crate) mod files;
mod findings;
mod hosts;
mod hunts;
pub(crate) mod ingest;
mod lookup;
pub(crate) mod openapi;
mod overview;
mod page;
mod pool;
mod queries;
mod reports;
mod rules;
mod search;
mod session;
mod tokens;
mod users;
pub(crate) mod verdicts;

use std::{error::Error, path::Path};

use axum::Router;
use utoipa_axum::router::OpenApiRouter;

use crate::{ApiError, AppState, ErrorCode};

/// The prefix of every path of the API.
pub(crate) const PREFIX: &str = "/api/v1";

/// The command-line arguments that individual API modules define.
#[derive(Debug, clap::Args)]
pub(crate) struct FeatureArgs {
    #[command(flatten)]
    pub(crate) files: files::Args,
}

/// The state that the API modules keep between requests.
pub(crate) struct Features {
    pub(crate) findings: findings::Indexes,
    pub(crate) files: files::Files,
    pub(crate) documents: documents::Documents,
    pub(crate) rule_catalog: rules::Catalog,
    pub(crate) rule_compiler: rules::Compiler,
    pub(crate) hunts: hunts::Hunts,
}

impl Features {
    /// Creates the state of all API modules. Each module keeps its files in its own subdirectory of `state_dir`.
    pub(crate) fn new(args: &FeatureArgs, state_dir: &Path) -> Result<Self, Box<dyn Error + Send + Sync>> {
        Ok(Self {
            findings: findings::Indexes::new(&state_dir.join("findings"))?,
            files: files::Files::new(&args.files, state_dir)?,
            documents: documents::Documents::default(),
            rule_catalog: rules::Catalog::new(service::budget::process().usage().capacity / 2),
            rule_compiler: rules::Compiler::default(),
            hunts: hunts::Hunts::default(),
        })
    }
}

fn routes() -> OpenApiRouter<AppState> {
    let features = [
        openapi::routes(),
        session::routes(),
        findings::routes(),
        hosts::routes(),
        verdicts::routes(),
        files::routes(),
        rules::routes(),
        search::routes(),
        queries::routes(),
        lookup::routes(),
        reports::routes(),
        documents::routes(),
        feeds::routes(),
        destinations::routes(),
        tokens::routes(),
        users::routes(),
        corpora::routes(),
        events::routes(),
        hunts::routes(),
        overview::routes(),
        pool::routes(),
        audit::routes(),
    ];
    features.into_iter().fold(OpenApiRouter::new(), OpenApiRouter::merge)
}

/// Returns the routes below [`PREFIX`].
pub(crate) fn router() -> Router<AppState> {
    Router::from(routes()).method_not_allowed_fallback(async || {
        ApiError::new(ErrorCode::MethodNotAllowed, "this path does not support the method; see the Allow header")
    })
}
