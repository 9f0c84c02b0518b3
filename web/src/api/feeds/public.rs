//! Lists the public feeds that Dragnet offers.

use serde::Serialize;
use types::{Conventions, Severity};
use utoipa::ToSchema;

use crate::{Json, Page, login::Authenticated};

/// A well-known git repository of rules. `put_feed` takes `url` and the fields that follow it.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct PublicFeed {
    /// The name that `dragnet feeds add` and `dragnet scan --rules feed:NAME` take.
    name: String,
    title: String,
    description: String,
    licence: String,
    licence_url: String,
    url: String,
    /// The directory with the rules. Null for the whole repository.
    #[schema(required)]
    path: Option<String>,
    conventions: Conventions,
    hash_lists: bool,
    skip_invalid: bool,
    default_severity: Severity,
}

impl From<&::feeds::PublicFeed> for PublicFeed {
    fn from(feed: &::feeds::PublicFeed) -> Self {
        Self {
            name: feed.name.to_owned(),
            title: feed.title.to_owned(),
            description: feed.description.to_owned(),
            licence: feed.licence.to_owned(),
            licence_url: feed.licence_url(),
            url: feed.clone_url(),
            path: (!feed.path.is_empty()).then(|| feed.path.to_owned()),
            conventions: feed.conventions,
            hash_lists: feed.hash_lists,
            skip_invalid: feed.skip_invalid,
            default_severity: feed.default_severity,
        }
    }
}

/// List public feeds
///
/// Returns well-known sources of rules, each with its licence and the settings that it needs. Nothing is fetched.
#[utoipa::path(get, path = "/feeds/public", operation_id = "list_public_feeds", tag = "feeds",
    responses((status = 200, description = "The public feeds", body = Page<PublicFeed>)))]
pub(super) async fn list(_: Authenticated) -> Json<Page<PublicFeed>> {
    Json(Page::all(::feeds::PUBLIC_FEEDS.iter().map(PublicFeed::from).collect()))
}
