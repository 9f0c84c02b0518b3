//! Tests that hash lists from threat intelligence feeds can be read unmodified, and that `#` and spaces remain data in
//! ordinary CSV.

use dataset::build::{Build, Value};

use crate::fixture::{Fixture, build_config, records, run};

const MD5: &str = "0cc175b9c0f1b6a831c399e269772661";
const BANNER: &str = "########\r\n# Daily export, \"as is   #\r\n########\r\n#\r\n";

/// Returns the records as `key=value|key=value`, or the error. An empty `value` selects all other columns as JSON.
async fn built(content: &str, key: &str, value: &str) -> String {
    let fixture = Fixture::new();
    let value = if value.is_empty() { Value::Json } else { Value::Column(value.to_owned()) };
    let build = Build { key: key.to_owned(), value, ..build_config(&fixture.write("a.csv", content)) };
    match run(build, &fixture.repository).await {
        Ok(built) => {
            let records = records(&fixture.repository, &built.manifest).into_iter();
            records.map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join("|")
        }
        Err(error) => error.to_string(),
    }
}

#[tokio::test]
async fn comments_and_padding_are_removed() {
    let rows = "\"1\", \"a\", \"x, \"\"y\"\"\"\r\n# a note, \"with, commas\r\n#\"2\", \"c\", \"old\"\r\n\
                \"3\", \"b\" , \" z\n# in a value\"\r\n#END\r\n# Number of entries: 2";
    for header in
        ["# \"id\",\"key\",\"value\"", "# id,key,value", "#id, key, value", "id,key,value", "## id,key,value\n#"]
    {
        let content = format!("{BANNER}{header}\r\n{rows}");
        assert_eq!(built(&content, "key", "value").await, "a=x, \"y\"|b= z\n# in a value", "{header}");
        assert_eq!(built(&content, "id", "key").await, "1=a|3=b", "{header}");
    }
}

#[tokio::test]
async fn detects_each_feed_convention_separately() {
    for content in [
        "# key,value\na,1\n",
        "#key,value\na,1\n",
        "# \"value\",\"key\"\n1,a\n",
        "# value,key\n1,a\n",
        "# key;value\ra;1\r",
        "sep=;\n# note\nkey;value\na;1\n",
        "\n# note\n\nkey\tvalue\na\t1\n",
        "# key,value\nkey,value\na,1\n",
        "# columns: value, key, nothing else\nvalue,key\n1,a\n",
        "# a list with value, key, and no more\n# value,key\n1,a\n",
        "key,value\na,1\n# Number of entries: 1\n",
        "key, value\na, 1\n",
        "\"value\",\"key\"\n\"1\", \"a\"\n",
        "id,key,value\n7, a, 1\n",
    ] {
        assert_eq!(built(content, "key", "value").await, "a=1", "{content:?}");
    }
    assert_eq!(built("# id,key\n7,a\n", "key", "").await, r#"a={"id":"7"}"#);
}

#[tokio::test]
async fn data_row_is_not_mistaken_for_the_header() {
    let content = format!("{BANNER}# \"url\",\"type\"\n\"a\", \"url\"\n\"b\", \"domain\"\n");
    assert_eq!(built(&content, "url", "type").await, "a=url|b=domain");
    let content = content.replace("# \"url\"", "# \"ioc\"");
    for key in ["url", "sha256"] {
        let error = built(&content, key, "").await;
        assert!(error.ends_with(&format!("has no column \"{key}\"; it has ioc, type")), "{error}");
    }
}

#[tokio::test]
async fn a_list_of_hashes_needs_no_header() {
    let other = "f".repeat(32);
    for head in ["", BANNER, "# md5\n", "md5\n"] {
        let content = format!("{head}{MD5}\r\n\r\n{other}\n");
        assert_eq!(built(&content, "md5", "").await, format!("{MD5}={{}}|{other}={{}}"), "{head:?}");
    }
    assert_eq!(built(&format!("{MD5}\n#end\n"), "md5", "md5").await, format!("{MD5}={MD5}"));
    assert_eq!(built(&format!("md5,n\n {MD5}\t,1\n x ,2\n"), "md5", "n").await, format!(" x =2|{MD5}=1"));
    let error = built(&format!("{MD5}\n"), "md5", "family").await;
    assert!(error.ends_with("has no column \"family\"; it has md5"), "{error}");
}

#[tokio::test]
async fn ordinary_csv_keeps_its_hashes_and_spaces() {
    for (content, key, value, expected) in [
        ("key,value\n# x,1\n#,2\n####,3\n#fff,4\n", "key", "value", "#=2|# x=1|####=3|#fff=4"),
        ("key\n# x\n#y\n", "key", "", "# x={}|#y={}"),
        ("# colors\nkey,value\n#fff,1\n##chat,2\n\"# x\",3\n", "key", "value", "# x=3|##chat=2|#fff=1"),
        ("#,key\n#1,a\n", "key", "", r##"a={"#":"#1"}"##),
        ("#tag,count\n#rust,1\n#go,2\n", "#tag", "count", "#go=2|#rust=1"),
        ("# of files,key\n5,a\n", "key", "", r##"a={"# of files":"5"}"##),
        ("# files,key\n5,a\n", "key", "# files", "a=5"),
        ("key,value\na, 1\n", "key", "value", "a= 1"),
        ("key,value\na, 1\nb,2\n", "key", "value", "a= 1|b=2"),
    ] {
        assert_eq!(built(content, key, value).await, expected, "{content:?}");
    }
}

#[tokio::test]
async fn rejects_invalid_rows_in_feeds() {
    for (content, expected) in [
        ("key,value\na,1\n#fff,1,2\n", "row 2: expected 2 columns as in the header, found 3"),
        ("# note\nkey,value\na,1\n#fff,1,2\n", "row 2: expected 2 columns as in the header, found 3"),
        ("# key,value\n\"a\", \"1\"\n# note\n\"b\", \"2", "row 2: unterminated quoted value"),
        ("# key,value\n\"a\", \"1\" \"2\"\n", "row 1: unexpected text after a closing quote"),
        ("# key,value\n# Number of entries: 0\n", "the source has no rows"),
        (BANNER, "the source has no rows"),
    ] {
        let error = built(content, "key", "value").await;
        assert!(error.contains(expected), "{content:?}: {error}");
    }
}
