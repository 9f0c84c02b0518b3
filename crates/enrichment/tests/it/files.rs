//! Tests lookups of files by their hashes, the version that answers them, and the keys that differ between versions.

use std::fs;

use enrichment::{AnsweredBy, ChangesError, Datasets, KeyLoss, Lookup, Options};
use types::{ContentHashes, DatasetRole, Digest, FileHash, HashKind};

use crate::{
    fake::{Fake, slots},
    server::{Server, connection_config, datasets, found, missing, name, options},
};

fn file(content: &str) -> ContentHashes {
    let other = Digest::of(format!("other {content}").as_bytes());
    let bytes = other.as_bytes();
    ContentHashes {
        sha256: Digest::of(content.as_bytes()),
        md5: bytes[..16].try_into().ok(),
        sha1: bytes[12..].try_into().ok(),
    }
}

fn hex(file: &ContentHashes, kind: HashKind) -> String {
    file.get(kind).unwrap().to_string()
}

async fn set(server: &Server, key: &[u8], value: &str) {
    let client = redis::Client::open(format!("redis://{}", server.address())).unwrap();
    let mut connection = client.get_multiplexed_async_connection_with_config(&connection_config()).await.unwrap();
    let () = redis::cmd("SET").arg(key).arg(value).query_async(&mut connection).await.unwrap();
}

async fn lookups(datasets: &Datasets, role: Option<DatasetRole>, files: &[ContentHashes]) -> Vec<Lookup> {
    datasets.lookup_files(&name(), role, files).await.answers.into_iter().map(|answer| answer.lookup).collect()
}

/// Starts a server without keys that reports the next of `versions` for each version request, and then the last.
async fn empty_server(versions: &'static [&'static str]) -> Fake {
    let mut requests = 0;
    Fake::start(move |args, reply| match args {
        ["KV.VERSION", "packages"] => {
            reply.bulk(versions[requests.min(versions.len() - 1)].as_bytes());
            requests += 1;
        }
        ["MGET", keys @ ..] => crate::fake::values(&vec!["nobody"; keys.len()], "", reply),
        _ => reply.error("ERR wrong number of arguments"),
    })
    .await
}

fn with_candidate(current: &str, candidate: &str, live: u32) -> Datasets {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, format!("packages: {{live: {live}}}")).unwrap();
    let candidate = format!("packages=redis://{candidate}").parse().unwrap();
    datasets(current, options()).with_candidates(vec![candidate], file.path().to_owned()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn declared_set_is_looked_up_by_every_kind_and_form() {
    let server = Server::start(&[]).await;
    let mut files = Vec::new();
    for kind in HashKind::ALL {
        for form in 0..3 {
            let listed = file(&format!("{kind} {form}"));
            let text = hex(&listed, kind);
            let forms =
                [text.to_uppercase().into_bytes(), text.into_bytes(), listed.get(kind).unwrap().as_bytes().to_vec()];
            set(&server, &forms[form], "listed").await;
            assert_eq!(enrichment::hash_of_key(&forms[form]), listed.get(kind));
            files.push(listed);
        }
    }
    files.push(file("unlisted"));
    let datasets = datasets(&server.address(), options());
    let declared = [vec![found("listed"); 9], vec![missing()]].concat();
    assert_eq!(lookups(&datasets, Some(DatasetRole::Good), &files).await, declared);
    assert_eq!(datasets.metrics().counts(&name()).lookups, 10, "each file is counted once");
    let by_sha256 = [vec![missing(); 6], vec![found("listed"); 3], vec![missing()]].concat();
    assert_eq!(lookups(&datasets, None, &files).await, by_sha256);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn empty_file_is_never_bad_and_a_large_value_still_lists() {
    let server = Server::start(&[]).await;
    let files = [file(""), file("large")];
    server.set(&hex(&files[0], HashKind::Md5), "empty").await;
    server.set(&hex(&files[1], HashKind::Sha256), "a large value").await;
    let datasets = datasets(&server.address(), Options { max_value: 10, ..options() });
    assert_eq!(lookups(&datasets, Some(DatasetRole::Bad), &files).await, [missing(), found("")]);
    assert_eq!(lookups(&datasets, Some(DatasetRole::Good), &files).await, [found("empty"), found("")]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn switch_between_the_keys_of_one_file_is_a_mixed_answer() {
    // A miss takes 6 round trips, each with 2 version requests. The last one sees the switch.
    let server = empty_server(&["1", "1", "1", "1", "1", "1", "1", "1", "1", "1", "2"]).await;
    let datasets = datasets(&server.address.to_string(), options());
    for expected in [AnsweredBy::Mixed, AnsweredBy::Version("2".to_owned())] {
        assert_eq!(datasets.lookup_files(&name(), Some(DatasetRole::Bad), &[file("a")]).await.answered_by, expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lookups_and_the_servers_state_name_the_same_version() {
    let plain = Server::start(&[]).await;
    let old = empty_server(&["1"]).await;
    let new = empty_server(&["2"]).await;
    let directory = empty_server(&["directory"]).await;
    let version = |text: &str| AnsweredBy::Version(text.to_owned());
    for (current, live, expected, is_unversioned) in [
        (old.address.to_string(), 0, version("1"), false),
        (old.address.to_string(), 25, version("1 + 25% 2"), false),
        (plain.address(), 100, version("100% 2"), false),
        (plain.address(), 25, version("unversioned + 25% 2"), true),
        (plain.address(), 0, AnsweredBy::Unversioned, true),
        (directory.address.to_string(), 0, AnsweredBy::Unversioned, true),
    ] {
        let datasets = with_candidate(&current, &new.address.to_string(), live);
        let dark_read = datasets.dark_reads().unwrap().get(&name()).unwrap();
        let served = datasets.served(&name(), Some(dark_read)).await.unwrap();
        assert_eq!((&served.answered_by, served.is_unversioned), (&expected, is_unversioned));
        // One file reaches only one of the sources.
        assert_eq!(datasets.lookup_files(&name(), None, &[file("a")]).await.answered_by, expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_hashes_of_a_file_go_to_one_source() {
    let current = Server::start(&[]).await;
    let candidate = Server::start(&[]).await;
    let files: Vec<_> = (0..20).map(|number| file(&number.to_string())).collect();
    for file in &files {
        current.set(&hex(file, HashKind::Sha256), "listed").await;
        candidate.set(&hex(file, HashKind::Md5), "listed").await;
    }
    let datasets = with_candidate(&current.address(), &candidate.address(), 50);
    assert_eq!(lookups(&datasets, Some(DatasetRole::Bad), &files).await, vec![found("listed"); 20]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_and_key_loss_cover_every_shard() {
    let changed = file("a");
    let shard = async |version: &'static str, keys: Vec<String>| {
        Fake::start(move |args, reply| match args {
            ["KV.CHANGES", "packages", "1", "2"] => {
                reply.array(keys.len());
                keys.iter().for_each(|key| reply.bulk(key.as_bytes()));
            }
            ["KV.VERSION", "packages", "WITHKEYLOSS"] if version == "2" => {
                reply.array(3);
                reply.bulk(b"2");
                reply.integer(100);
                reply.integer(7);
            }
            ["KV.VERSION", "packages"] => reply.bulk(version.as_bytes()),
            _ => reply.error("ERR not in the script"),
        })
        .await
    };
    let first = shard("1", vec![format!("p:{}", hex(&changed, HashKind::Md5).to_uppercase()), "p:name".into()]).await;
    let sha1 = hex(&changed, HashKind::Sha1);
    let second = shard("2", vec![format!("p:{}", changed.sha256), format!("q:{sha1}")]).await;
    let owners = [first.address, second.address];
    let seed = Fake::start(move |_, reply| slots(&[(0, 99, &owners[..1]), (100, 16383, &owners[1..])], reply)).await;
    let datasets = datasets(&format!("{}?cluster=true&prefix=p:", seed.address), options());

    let expected = vec![changed.get(HashKind::Md5).unwrap(), FileHash::Sha256(changed.sha256)];
    assert_eq!(datasets.changes(&name(), "1", "2").await, Ok(expected));
    assert_eq!(datasets.changes(&name(), "1", "1 + 5% 2").await, Err(ChangesError::DarkReads));
    let served = datasets.served(&name(), None).await.unwrap();
    assert_eq!(
        (served.answered_by, served.key_loss),
        (AnsweredBy::Mixed, Some(KeyLoss { previous_keys: 100, keys: 7 }))
    );

    second.set_script(|_, reply| reply.error("ERR more than 100000 keys differ"));
    assert!(matches!(datasets.changes(&name(), "1", "2").await, Err(ChangesError::Unavailable(_))));
}
