//! A scripted bucket on loopback, for the clouds and faults that the real S3 server cannot provide.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    net::{TcpListener, TcpStream},
    thread,
};

use super::Fixture;

const DATE: &str = "Wed, 23 Dec 2026 07:00:00 GMT";
/// The ETag of every object in a listing.
const LISTED_ETAG: &str = "0x1";

pub(super) struct Response {
    status: u16,
    etag: &'static str,
    body: String,
}

impl Response {
    /// Returns the content of an object that is unchanged since it was listed.
    pub(super) fn ok(body: &str) -> Self {
        Self { status: 200, etag: LISTED_ETAG, body: body.to_owned() }
    }

    pub(super) fn replaced(body: &str) -> Self {
        Self { etag: "0x2", ..Self::ok(body) }
    }

    pub(super) fn error(status: u16, code: &str) -> Self {
        Self { status, ..Self::ok(&format!("<Error><Code>{code}</Code></Error>")) }
    }

    /// Returns a listing of keys and sizes in the format of S3 and Google.
    pub(super) fn listing(objects: &[(impl AsRef<str>, usize)], has_next_page: bool) -> Self {
        let objects = objects.iter().map(|(key, size)| {
            format!(
                "<Contents><Key>{}</Key><Size>{size}</Size><ETag>\"{LISTED_ETAG}\"</ETag>\
                 <LastModified>2026-12-23T07:00:00Z</LastModified></Contents>",
                key.as_ref()
            )
        });
        let next = if has_next_page { "<NextContinuationToken>next</NextContinuationToken>" } else { "" };
        Self::ok(&format!("<ListBucketResult>{}{next}</ListBucketResult>", objects.collect::<String>()))
    }
}

/// Starts a server, and returns a fixture in which it is the storage and the metadata service of every cloud.
///
/// `respond` receives the path and query of each request, with slashes decoded.
pub(super) fn serve(respond: fn(&str) -> Response) -> Fixture {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for connection in listener.incoming().flatten() {
            thread::spawn(move || serve_connection(&connection, respond));
        }
    });
    let endpoints =
        ["AWS_ENDPOINT", "AWS_METADATA_ENDPOINT", "GOOGLE_BASE_URL", "AZURE_STORAGE_ENDPOINT", "AZURE_MSI_ENDPOINT"];
    let keys = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "GOOGLE_BEARER_TOKEN", "AZURE_STORAGE_TOKEN"];
    let mut variables = Vec::from(endpoints.map(|name| (name, format!("http://{address}"))));
    variables.extend(["GCE_METADATA_HOST", "GCE_METADATA_IP"].map(|name| (name, address.clone())));
    variables.extend(keys.map(|name| (name, "test".to_owned())));
    variables.extend(["AWS_ALLOW_HTTP", "GOOGLE_ALLOW_HTTP", "AZURE_ALLOW_HTTP"].map(|name| (name, "true".to_owned())));
    Fixture::new(variables)
}

/// Serves requests without bodies until the client disconnects.
fn serve_connection(mut connection: &TcpStream, respond: fn(&str) -> Response) {
    let mut lines = BufReader::new(connection).lines().map_while(Result::ok);
    while let Some(request) = lines.next() {
        lines.by_ref().take_while(|header| !header.is_empty()).for_each(drop);
        let Response { status, etag, body } = respond(&request.split(' ').nth(1).unwrap().replace("%2F", "/"));
        let headers = format!("Content-Length: {}\r\nETag: \"{etag}\"\r\nLast-Modified: {DATE}\r\n", body.len());
        let body = if request.starts_with("HEAD") { "" } else { &body };
        if connection.write_all(format!("HTTP/1.1 {status} -\r\n{headers}\r\n{body}").as_bytes()).is_err() {
            return;
        }
    }
}
