//! Tests that the lists of the HTTP API continue on further pages.

use std::{collections::BTreeSet, fs};

use serde_json::{Value, json};
use types::Digest;

use super::{Client, Web};
use crate::cluster::eventually;

const T: &str = "/tenants/default";
const HOSTS: usize = 7;
const MEMBERS: usize = 1_003;

/// Follows `next_cursor`, and returns the size of each page and the `field` of all items.
fn walk(list: &str, field: &str, request: impl Fn(Option<&str>) -> Value) -> (Vec<usize>, Vec<String>) {
    let (mut sizes, mut values) = (Vec::new(), Vec::new());
    let mut page = request(None);
    loop {
        let items = page[list].as_array().unwrap();
        sizes.push(items.len());
        values.extend(items.iter().map(|item| item[field].as_str().unwrap().to_owned()));
        match page.get("next_cursor").unwrap().as_str() {
            Some(cursor) => page = request(Some(cursor)),
            None => return (sizes, values),
        }
    }
}

/// Checks that pages of 3 items have the same 7 items, in the same order, as one large page.
fn assert_paged(client: &Client, path: &str, field: &str) {
    let get = |limit: usize, cursor: Option<&str>| {
        let cursor = cursor.map(|cursor| format!("&cursor={cursor}")).unwrap_or_default();
        client.get(&format!("{T}{path}limit={limit}{cursor}"))
    };
    let (sizes, whole) = walk("items", field, |cursor| get(100, cursor).ok());
    assert_eq!((sizes, whole.iter().collect::<BTreeSet<_>>().len()), (vec![HOSTS], HOSTS), "{path}");
    assert_eq!(walk("items", field, |cursor| get(3, cursor).ok()), (vec![3, 3, 1], whole), "{path}");
    assert!(get(3, Some("nonsense")).error(400).contains("invalid cursor"), "{path}");
    assert!(get(0, None).error(400).contains("limit must be"), "{path}");
}

#[test]
fn pages_add_up_to_the_whole_list() {
    let web = Web::start();
    let large = "x".repeat(2_000);
    for host in 0..HOSTS {
        web.cluster.write_dir(&format!("fleet/host{host}"), &[("proxy.log", "CONNECT moth.example.com:443")]);
        web.cluster.write_dir("fleet/host0", &[(&format!("large{host}"), &large)]);
    }
    let fleet = web.cluster.dir.path().join("fleet");
    let flags = ["--host-pattern", "{host}/", "--max-file-size", "1KiB"];
    web.cluster.ok(&[&["corpus", "add", "fleet", fleet.to_str().unwrap()], &flags[..]].concat());
    let rules =
        web.cluster.write_dir("rules", &[("a.yar", r#"rule connect { strings: $a = "CONNECT" condition: $a }"#)]);
    web.cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    let analyst = web.login("analyst", Some("default"));
    let total = |path: &str| analyst.get(&format!("{T}{path}")).json()["total"].clone();
    eventually("the hunt has ended", || total("/findings") == HOSTS && total("/hosts/host0/unscanned") == HOSTS);

    assert_paged(&analyst, "/hosts?", "name");
    assert_paged(&analyst, "/hosts/host0/unscanned?", "path");
    assert_paged(&analyst, "/findings/facet-values?facet=host&", "value");
    assert_paths_are_paged(&analyst);

    let draft = analyst.upload(&format!("{T}/reports/extract"), "moth[.]example[.]com").ok();
    let report =
        analyst.post(&format!("{T}/reports"), &json!({"title": "Moth", "indicators": draft["indicators"]})).ok();
    let indicators = format!("/reports/{}/indicators", report["name"].as_str().unwrap());
    eventually("the report has its hits", || total("/sightings?value=moth.example.com") == HOSTS);
    assert_paged(&analyst, "/sightings?value=moth.example.com&", "path");
    assert_paged(&analyst, &format!("{indicators}/0/places?"), "path");
    analyst.get(&format!("{T}{indicators}/1/places")).error(404);

    // The first page of another search has other hosts.
    let cursor = analyst.get(&format!("{T}/hosts?limit=1")).ok()["next_cursor"].as_str().unwrap().to_owned();
    assert!(analyst.get(&format!("{T}/hosts?contains=host5&cursor={cursor}")).error(409).contains("start again"));
}

fn assert_paths_are_paged(analyst: &Client) {
    let look_up = |limit: usize, cursor: Option<&str>| {
        analyst.post(&format!("{T}/lookup/paths"), &json!({"path": "proxy.log", "limit": limit, "cursor": cursor}))
    };
    let (_, whole) = walk("places", "path", |cursor| look_up(100, cursor).ok());
    assert_eq!(walk("places", "path", |cursor| look_up(3, cursor).ok()), (vec![3, 3, 1], whole));
    let first = look_up(3, None).ok();
    assert_eq!((&first["truncated"], &first["cursor"]), (&json!(true), &Value::Null));
    assert!(look_up(3, Some("rest:1.2")).error(400).contains("invalid cursor"));
}

#[test]
fn members_continue_after_those_in_the_details() {
    let web = Web::start();
    let member =
        |index| format!("{:<16}{:<12}{:<6}{:<6}{:<8}{:<10}`\n{index:04}", format!("{index}/"), 0, 0, 0, 644, 4);
    let archive = format!("!<arch>\n{}", (0..MEMBERS).map(member).collect::<String>());
    let dir = web.cluster.write_dir("files", &[("many.a", &archive)]);
    web.cluster.ok(&["corpus", "add", "files", dir.to_str().unwrap()]);
    let path = fs::canonicalize(dir.join("many.a")).unwrap();
    let url = format!("{T}/files/{}/members?corpus=files&path={}", Digest::of(archive.as_bytes()), path.display());
    let analyst = web.login("analyst", Some("default"));
    eventually("the file is listed", || analyst.get(&url).status == 200);

    let get = |cursor: Option<&str>| analyst.get(&format!("{url}&limit=1000&cursor={}", cursor.unwrap_or("0"))).ok();
    let expected = (0..MEMBERS).map(|index| Digest::of(format!("{index:04}").as_bytes()).to_string()).collect();
    assert_eq!(walk("items", "sha256", get), (vec![1_000, 3], expected));
    assert_eq!(analyst.get(&url).ok()["next_cursor"], "100");
    analyst.get(&format!("{url}&cursor=-1")).error(400);
    web.login("viewer", Some("default")).get(&url).error(403);
}
