//! Tests fetching without a cluster, so that the limits can be small.

use std::{collections::BTreeMap, os::unix::fs::symlink, path::Path, slice, sync::LazyLock, time::Duration};

use feeds::{Content, Fetched, Limits, Request};
use outbound::{FeedCredentials, Proxy};
use types::{Digest, FeedSource};

use super::server::{Server, TOKEN};
use crate::cluster::{eventually, processes_using};

const RULE: &str = "rule a { condition: true }";
static NO_PROXY: LazyLock<Proxy> = LazyLock::new(Proxy::default);

fn git(server: &Server, reference: &str, path: &str) -> FeedSource {
    FeedSource::Git { url: server.url("rules.git"), reference: reference.to_owned(), path: path.to_owned() }
}

fn url(server: &Server, path: &str) -> FeedSource {
    FeedSource::Url { url: server.url(path) }
}

/// Returns a request without credentials.
fn request<'a>(server: &'a Server, source: &'a FeedSource) -> Request<'a> {
    let ca_pem = Some(server.ca_pem.as_str());
    Request {
        source,
        credentials: None,
        token_header: None,
        ca_pem,
        hash_lists: false,
        proxy: &NO_PROXY,
        known: &[],
        cached: None,
        limits: Limits::DEFAULT,
    }
}

fn run(request: Request<'_>) -> Result<Fetched, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(feeds::fetch(request)).map_err(|error| error.to_string())
}

fn run_with_token(request: Request<'_>) -> Result<Fetched, String> {
    run(Request { credentials: Some(&FeedCredentials::new(None, TOKEN).unwrap()), ..request })
}

fn fetch(server: &Server, source: &FeedSource) -> Result<(String, Content), String> {
    run_with_token(request(server, source)).map(|fetched| (fetched.revision, fetched.content))
}

fn files(rules: &[(&str, &str)], includes: &[(&str, &str)]) -> Content {
    let map = |files: &[(&str, &str)]| -> BTreeMap<_, _> {
        files.iter().map(|(path, text)| ((*path).to_owned(), text.as_bytes().to_vec())).collect()
    };
    Content::Files { rules: map(rules), includes: map(includes) }
}

#[test]
fn git_reads_the_rules_and_includes_of_a_branch_or_tag() {
    let server = Server::start();
    assert!(fetch(&server, &git(&server, "", "")).unwrap_err().contains("no default branch"));
    let tagged = server.commit(&[("yara/a.yar", RULE), ("yara/README", "text"), ("test/bad.yar", "bad")]);
    server.git(&["tag", "--annotate", "--message=release", "v1"]);
    symlink("../../outside.yar", server.repository().join("yara/link.yar")).unwrap();
    symlink("../test", server.repository().join("yara/linked")).unwrap();
    let (b, one) = ("include \"lib/one.inc\"", "include \"two.rule\"");
    let head = server.commit(&[
        ("yara/b.yara", b),
        ("yara/lib/one.inc", one),
        ("yara/lib/two.rule", RULE),
        ("yara/c.yr", RULE),
        ("yara/iocs.csv", "md5"),
    ]);

    let (links_file, links) = rules::skipped_links_file(["link.yar"].into_iter()).unwrap();
    let (others_file, others) = rules::skipped_extensions_file(["c.yr"].into_iter()).unwrap();
    let (links, others) = (str::from_utf8(&links).unwrap(), str::from_utf8(&others).unwrap());
    let newest = files(
        &[("a.yar", RULE), ("b.yara", b), ("linked/bad.yar", "bad"), (links_file, links), (others_file, others)],
        &[("iocs.csv", "md5"), ("lib/one.inc", one), ("lib/two.rule", RULE)],
    );
    assert_eq!(fetch(&server, &git(&server, "", "yara")), Ok((head.clone(), newest)));
    assert_eq!(fetch(&server, &git(&server, "v1", "yara/")), Ok((tagged.clone(), files(&[("a.yar", RULE)], &[]))));
    let missing = Content::Unusable(
        "the commit has no file or directory \"rules\"; submodules and links out of it are not followed".to_owned(),
    );
    assert_eq!(fetch(&server, &git(&server, "main", "rules")), Ok((head, missing)));
    assert_eq!(fetch(&server, &git(&server, "dev", "")).unwrap_err(), "the repository has no branch or tag \"dev\"");

    server.take_log();
    let known = run_with_token(Request { known: &[tagged], ..request(&server, &git(&server, "v1", "")) });
    assert_eq!(known.unwrap().content, Content::Known);
    assert_eq!(server.take_log().len(), 2, "only the references are listed");
}

#[test]
fn server_must_be_trusted_and_accept_the_credentials() {
    let (server, other) = (Server::start(), Server::start());
    server.commit(&[("a.yar", RULE)]);
    server.publish("a.yar", RULE.as_bytes());
    for source in [git(&server, "", ""), url(&server, "files/a.yar")] {
        let login = |password| {
            let credentials = FeedCredentials::new(Some("ann"), password).unwrap();
            run(Request { credentials: Some(&credentials), ..request(&server, &source) })
        };
        assert_eq!(login(TOKEN).unwrap().content, files(&[("a.yar", RULE)], &[]));
        for error in [login("wrong").unwrap_err(), run(request(&server, &source)).unwrap_err()] {
            assert!(error.starts_with("the server requires valid credentials"), "{source}: {error}");
        }
        server.take_log();
        let error = run_with_token(request(&other, &source)).unwrap_err();
        assert!(error.contains("certificate") && server.take_log().is_empty(), "{source}: {error}");
    }
}

#[test]
fn token_goes_only_to_its_header_or_placeholder() {
    let (server, other) = (Server::start(), Server::start());
    server.commit(&[("a.yar", RULE)]);
    server.publish("a.yar", format!("// for {TOKEN}\n{RULE}").as_bytes());
    let in_header =
        |source: FeedSource| run_with_token(Request { token_header: Some("auth-key"), ..request(&server, &source) });
    assert_eq!(in_header(git(&server, "", "")).unwrap().content, files(&[("a.yar", RULE)], &[]));
    let masked = files(&[("a.yar", &format!("// for REDACTED\n{RULE}"))], &[]);
    assert_eq!(in_header(url(&server, "files/a.yar")).unwrap().content, masked);
    assert_eq!(fetch(&server, &url(&server, "files/a.yar?key={token}")).unwrap().1, masked);

    let away = url(&server, &format!("to/{}?key={{token}}", other.url("{token}")));
    let expected =
        "refused to follow a redirect: it would send the token to another server; use the feed's current URL";
    assert_eq!(fetch(&server, &away).unwrap_err(), expected);
    assert_eq!(other.take_log(), [""; 0]);
}

#[test]
fn download_is_repeated_only_after_a_change() {
    let server = Server::start();
    let (source, first) = (url(&server, "files/all"), server.publish("all", RULE.as_bytes()));
    let Fetched { revision, content, cached } = run_with_token(request(&server, &source)).unwrap();
    assert_eq!((&revision, content), (&first, files(&[("all.yar", RULE)], &[])));

    let again = Request { known: slice::from_ref(&first), cached: cached.as_ref(), ..request(&server, &source) };
    assert_eq!(run_with_token(again).unwrap().content, Content::Known);
    assert_eq!(run_with_token(Request { cached: None, ..again }).unwrap().content, Content::Known);
    assert_ne!(run_with_token(Request { known: &[], ..again }).unwrap().content, Content::Known);
    assert_eq!(server.take_log(), ["200 /files/all", "304 /files/all", "200 /files/all", "200 /files/all"]);

    server.publish("all", b"PK\x03\x04");
    assert_eq!(run_with_token(again).unwrap().content, Content::Zip(b"PK\x03\x04".to_vec()));
    assert!(fetch(&server, &url(&server, "files/none")).unwrap_err().contains("404 Not Found"));
}

#[test]
fn redirects_cannot_reach_another_internal_server() {
    let (server, other) = (Server::start(), Server::start());
    let revision = server.publish("a.yar", RULE.as_bytes());
    assert_eq!(fetch(&server, &url(&server, "to//files/a.yar")), Ok((revision, files(&[("a.yar", RULE)], &[]))));
    let endless = fetch(&server, &url(&server, "to/loop")).unwrap_err();
    assert_eq!(endless, "refused to follow a redirect: there are more than 5 redirects");

    let away = server.url(&format!("to/{}", other.url("rules.git")));
    let error = fetch(&server, &FeedSource::Url { url: away.clone() }).unwrap_err();
    assert!(error.starts_with("refused to follow a redirect: ") && error.ends_with("not a public address"), "{error}");
    let error = fetch(&server, &FeedSource::Git { url: away, reference: String::new(), path: String::new() });
    assert!(error.as_ref().unwrap_err().starts_with("the server redirects to another URL"), "{error:?}");
    assert_eq!(other.take_log(), [""; 0]);
}

#[test]
fn fetch_ends_at_its_size_and_time_limits() {
    let server = Server::start();
    let noise: String = (0..1000_u32).map(|index| Digest::of(&index.to_le_bytes()).to_string()).collect();
    let commit = server.commit(&[("a.yar", RULE), ("noise", &noise)]);
    server.publish("noise", noise.as_bytes());
    let limits = Limits { download_bytes: 16 << 10, pack_bytes: 16 << 10, ..Limits::DEFAULT };
    let fetch = |source: FeedSource, limits| run_with_token(Request { limits, ..request(&server, &source) });

    let Fetched { revision, content, .. } = fetch(git(&server, "", ""), limits).unwrap();
    assert!(matches!(&content, Content::Unusable(reason) if reason.contains("exceed the limit")), "{content:?}");
    assert_eq!(revision, commit);
    for path in ["files/noise", "unsized/noise"] {
        assert!(fetch(url(&server, path), limits).unwrap_err().starts_with("the download exceeds the limit"));
    }

    let (stall, limits) = (server.url("stall"), Limits { time: Duration::from_millis(500), ..limits });
    let repository = FeedSource::Git { url: stall.clone(), reference: String::new(), path: String::new() };
    assert!(fetch(repository, limits).unwrap_err().starts_with("fetching the source took more than"));
    eventually("git and its helpers have ended", || processes_using(Path::new(&stall)).is_empty());
}
