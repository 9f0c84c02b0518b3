//! A scripted bucket on loopback, for the clouds and faults that the real S3 server cannot provide.

use testbucket::s3;
use testkit::server::{self, Reply};

use super::Fixture;

/// The ETag of every object in a listing.
pub(super) const LISTED_ETAG: &str = "\"0x1\"";

/// Returns the content of an object that is unchanged since it was listed.
pub(super) fn unchanged(body: &str) -> Reply {
    s3::object(body, LISTED_ETAG)
}

pub(super) fn replaced(body: &str) -> Reply {
    s3::object(body, "\"0x2\"")
}

/// Returns a listing of keys and sizes in the format of S3 and Google.
pub(super) fn listing(objects: &[(impl AsRef<str>, usize)], has_next_page: bool) -> Reply {
    let objects = objects.iter().map(|(key, size)| (key.as_ref(), *size, LISTED_ETAG.to_owned()));
    s3::listing(objects, has_next_page.then_some("next"))
}

/// Starts a server, and returns a fixture in which it is the storage and the metadata service of every cloud.
///
/// `respond` receives the path and query of each request, with slashes decoded.
pub(super) fn serve(respond: fn(&str) -> Reply) -> Fixture {
    let address = server::serve(move |request| respond(&request.target.replace("%2F", "/")));
    let endpoints =
        ["AWS_ENDPOINT", "AWS_METADATA_ENDPOINT", "GOOGLE_BASE_URL", "AZURE_STORAGE_ENDPOINT", "AZURE_MSI_ENDPOINT"];
    let keys = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "GOOGLE_BEARER_TOKEN", "AZURE_STORAGE_TOKEN"];
    let mut variables = Vec::from(endpoints.map(|name| (name, format!("http://{address}"))));
    variables.extend(["GCE_METADATA_HOST", "GCE_METADATA_IP"].map(|name| (name, address.clone())));
    variables.extend(keys.map(|name| (name, "test".to_owned())));
    variables.extend(["AWS_ALLOW_HTTP", "GOOGLE_ALLOW_HTTP", "AZURE_ALLOW_HTTP"].map(|name| (name, "true".to_owned())));
    Fixture::new(variables)
}
