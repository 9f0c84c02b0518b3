use std::time::Duration;

use crate::{Source, SourceError};

fn parse(text: &str) -> Result<Source, SourceError> {
    text.parse()
}

#[test]
fn parses_a_single_server() {
    let source = parse("packages=redis://kv:6379").unwrap();
    assert_eq!((source.name.as_str(), source.servers.as_slice()), ("packages", &["kv:6379".to_owned()][..]));
    assert_eq!((source.database, source.prefix.as_str(), source.cluster, source.deadline), (0, "", false, None));
}

#[test]
fn parses_all_options() {
    let source =
        parse("packages=redis://a:1,[::1]:2/0?prefix=pkg:&cluster=true&deadline_ms=250&user=u&password_file=/p")
            .unwrap();
    assert_eq!(source.servers, ["a:1", "[::1]:2"]);
    assert_eq!((source.prefix.as_str(), source.cluster), ("pkg:", true));
    assert_eq!(source.deadline, Some(Duration::from_millis(250)));
    assert_eq!((source.user.as_deref(), source.password_file.unwrap().to_str()), (Some("u"), Some("/p")));
    assert_eq!(parse("d=redis://a:1?dataset=next").unwrap().served_name.unwrap().as_str(), "next");
    assert_eq!(parse("d=redis://a:1/7").unwrap().database, 7);
    assert_eq!(parse("d=rediss://a:1?ca_file=/ca").unwrap().ca_file.unwrap().to_str(), Some("/ca"));
}

#[test]
fn reports_each_kind_of_error() {
    for text in ["", "packages", "redis://a:1", "packages=http://a:1", "packages=a:1"] {
        assert!(matches!(parse(text), Err(SourceError::Malformed { .. })), "{text}");
    }
    assert!(matches!(parse("No Name=redis://a:1"), Err(SourceError::Name(_))));
    for text in ["d=redis://", "d=redis://a", "d=redis://a:0", "d=redis://a:1,", "d=redis://:1"] {
        assert!(matches!(parse(text), Err(SourceError::Address { .. })), "{text}");
    }
    assert!(matches!(parse("d=redis://a:1/x"), Err(SourceError::Database { .. })));
    assert!(matches!(parse("d=redis://a:1?speed=9"), Err(SourceError::Option { name }) if name == "speed"));
    assert!(matches!(parse("d=redis://a:1?cluster=maybe"), Err(SourceError::Value { name: "cluster", .. })));
    assert!(matches!(parse("d=redis://a:1?deadline_ms=0"), Err(SourceError::Value { name: "deadline_ms", .. })));
    assert_eq!(parse("d=redis://a:1/1?cluster=true"), Err(SourceError::ClusterDatabase));
    assert_eq!(parse("d=redis://a:1,b:1"), Err(SourceError::SeveralServers));
    assert_eq!(parse("d=redis://:secret@a:1"), Err(SourceError::Password));
    assert_eq!(parse("d=rediss://a:1"), Err(SourceError::MissingCaFile));
    assert_eq!(
        parse("d=redis://a:1?ca_file=/ca"),
        Err(SourceError::CaFileWithoutTls),
        "a CA file without TLS is an error"
    );
}

#[test]
fn errors_do_not_quote_passwords() {
    for text in [
        "d=redis://:se/cret@h:1",
        "d=redis://u:se?cret@h:1",
        "d=redis://u:1?secret@h:1",
        "d=http://:secret@h:1",
        "redis://:secret@h:1",
        "redis://:se=cret@h:1",
    ] {
        assert_eq!(parse(text), Err(SourceError::Password), "{text}");
    }
    assert_eq!(parse("d=redis://h:1?user=a@b").unwrap().user.unwrap(), "a@b");
    assert_eq!(parse("d=rediss://h:1?user=a@b"), Err(SourceError::MissingCaFile));
}
