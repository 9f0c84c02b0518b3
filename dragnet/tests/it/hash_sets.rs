//! Tests building datasets from NSRL's database, the output of `sha256sum` and published lists.

use std::{
    ffi::OsStr,
    fs,
    os::unix::ffi::OsStrExt as _,
    path::PathBuf,
    process::{Command, Output},
};

use rusqlite::Connection;
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::package_path;

use crate::cluster::{dragnet, stderr, stdout};

const BY_SHA256: &str = "--key sha256 --value file_name";

/// The layout of NSRL's minimal sets.
const MINIMAL: &str = "
    CREATE TABLE FILE (sha256 VARCHAR, sha1 VARCHAR, md5 VARCHAR, crc32 VARCHAR, file_name VARCHAR, file_size INTEGER,
        package_id INTEGER, PRIMARY KEY (sha256, sha1, md5, crc32, file_name, file_size, package_id));
    INSERT INTO FILE SELECT upper(sha256), upper(sha1), upper(md5), '0A0B0C0D', stem || '.exe', 3, package FROM files";

/// The layout of NSRL's full sets, without the tables and columns that `FILE` does not use.
const FULL: &str = "
    CREATE TABLE PACKAGE_OBJECT (object_id INTEGER PRIMARY KEY, package_id INTEGER);
    CREATE TABLE METADATA (metadata_id INTEGER PRIMARY KEY, object_id INTEGER, file_name VARCHAR, extension VARCHAR,
        bytes INTEGER, md5 VARCHAR, sha1 VARCHAR, sha256 VARCHAR);
    CREATE VIEW FILE AS SELECT UPPER(sha256) AS sha256, UPPER(sha1) AS sha1, UPPER(md5) AS md5,
        file_name || '.' || extension AS file_name, bytes AS file_size, package_id
        FROM METADATA JOIN PACKAGE_OBJECT USING (object_id);
    INSERT INTO PACKAGE_OBJECT SELECT DISTINCT package + 100, package FROM files;
    INSERT INTO METADATA SELECT NULL, package + 100, stem, 'exe', 3, md5, sha1, sha256 FROM files ORDER BY rowid DESC";

struct Fixture {
    dir: TempDir,
}

impl Fixture {
    fn new() -> Self {
        Self { dir: TempDir::new().unwrap() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.path(name), content).unwrap();
    }

    /// Runs a script in which `dragnet` is the program under test.
    fn try_shell(&self, script: &str) -> Output {
        let script = format!("dragnet() {{ \"$PROGRAM\" \"$@\"; }}\n{script}");
        let mut shell = Command::new("sh");
        shell.args(["-ec", &script]).env("PROGRAM", dragnet(&[]).get_program()).current_dir(&self.dir);
        shell.output().unwrap()
    }

    fn shell(&self, script: &str) -> String {
        let output = self.try_shell(script);
        assert!(output.status.success(), "{script}: {}", stderr(&output));
        stdout(&output)
    }

    fn hash(&self, algorithm: &str, content: &str) -> String {
        self.shell(&format!("printf %s {content} | {algorithm}sum")).split(' ').next().unwrap().to_owned()
    }

    fn build(&self, source: &str, options: &str) -> Value {
        let command = format!("dragnet dataset build --json --from {source} {options} --to \"file://$PWD/set\"");
        serde_json::from_str(&self.shell(&command)).unwrap()
    }

    fn assert_fails(&self, source: &str, options: &str, expected: &str) {
        let output =
            self.try_shell(&format!("dragnet dataset build --from {source} {options} --to \"file://$PWD/no\""));
        assert!(!output.status.success() && stderr(&output).contains(expected), "{source}: {}", stderr(&output));
        assert!(!self.path("no").exists());
    }

    fn get(&self, dataset: &str, key: &str) -> String {
        let value = self.shell(&format!("dragnet dataset get \"file://$PWD/{dataset}\" {key}"));
        value.strip_suffix('\n').unwrap().to_owned()
    }

    /// Writes a database that lists the content `one` three times, and `two` under a name that is not UTF-8.
    fn write_nsrl(&self, name: &str, layout: &str) {
        let database = Connection::open(self.path(name)).unwrap();
        database.execute_batch("CREATE TEMP TABLE files (sha256, sha1, md5, stem, package)").unwrap();
        let files: [(&str, &[u8], i64); 4] =
            [("one", b"setup", 1), ("two", b"caf\xe9", 1), ("one", b"install", 2), ("one", b"update", 3)];
        for (content, stem, package) in files {
            let [sha256, sha1, md5] = ["sha256", "sha1", "md5"].map(|algorithm| self.hash(algorithm, content));
            let insert = "INSERT INTO files VALUES (?, ?, ?, CAST(? AS TEXT), ?)";
            database.execute(insert, (sha256, sha1, md5, stem, package)).unwrap();
        }
        database.execute_batch(layout).unwrap();
    }
}

#[test]
fn the_guides_commands_build_each_source() {
    let fixture = Fixture::new();
    let hash = fixture.hash("sha256", "one");
    fixture.write_nsrl("RDS_modern_minimal.db", MINIMAL);
    let banner = "########\r\n# Full dump #\r\n########\r\n#\r\n# \"first_seen_utc\",\"sha256_hash\",\"signature\"\r\n";
    fixture.write("full.csv", format!("{banner}\"2026-01-02 03:04:05\", \"{hash}\", \"Emotet\"\r\n"));
    fixture.write("hashes.txt", format!("{hash}\n{hash}\n"));
    fixture.shell("mkdir image; printf one > image/a; printf one > image/b");

    let page = fs::read_to_string(package_path("../docs/key-value/datasets.md")).unwrap();
    let (_, section) = page.split_once("### Hash sets").unwrap();
    let commands = section.split_once("```sh\n").unwrap().1.split_once("```").unwrap().0;
    fixture.shell(&commands.replace("/srv/datasets", fixture.dir.path().to_str().unwrap()));
    for (dataset, value) in [("nsrl", "install.exe"), ("bazaar", "Emotet"), ("listed", "{}"), ("golden", "image/a")] {
        assert_eq!(fixture.get(dataset, &hash), value);
    }
}

#[test]
fn full_and_minimal_nsrl_give_the_same_dataset() {
    let fixture = Fixture::new();
    fixture.write_nsrl("minimal.db", MINIMAL);
    fixture.write_nsrl("full", FULL);
    let before = fs::read(fixture.path("full")).unwrap();
    for algorithm in ["sha256", "sha1", "md5"] {
        let options = format!("--key {algorithm} --columns file_name,file_size,package_id");
        let minimal = fixture.build("minimal.db", &options);
        assert_eq!((&minimal["keys"], &minimal["duplicate_rows"]), (&json!(2), &json!(2)));
        assert_eq!(fixture.build("full", &options)["content_digest"], minimal["content_digest"]);
        let value = fixture.get("set", &fixture.hash(algorithm, "one"));
        assert_eq!(value, r#"{"file_name":"install.exe","file_size":3,"package_id":2}"#);
    }
    assert_eq!(fs::read(fixture.path("full")).unwrap(), before);

    // A BatchDataset always passes a format and a policy.
    fixture.build("minimal.db", &format!("{BY_SHA256} --format csv --on-duplicate first"));
    assert_eq!(fixture.get("set", &fixture.hash("sha256", "two")), "caf\u{fffd}.exe");
    fixture.build("minimal.db", &format!("{BY_SHA256} --on-duplicate last"));
    assert_eq!(fixture.get("set", &fixture.hash("sha256", "one")), "update.exe");
}

#[test]
fn other_downloads_and_databases_are_explained() {
    let fixture = Fixture::new();
    fixture.write_nsrl("rds.db", MINIMAL);
    fixture.write_nsrl("other.db", "CREATE TABLE file (path, sha256)");
    let endless = "CREATE VIEW FILE AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i FROM n)
        SELECT i AS sha256, i AS sha1, i AS md5, i AS file_name FROM n WHERE i = 0";
    fixture.write_nsrl("endless.db", endless);
    fixture.write("delta.sql", "BEGIN TRANSACTION;\nINSERT INTO FILE(sha256) VALUES('00');\nCOMMIT;\n");
    fixture.shell("zip -q rds.zip rds.db; gzip -k rds.db; head -c 5000 rds.db > cut.db");
    for (source, expected) in [
        ("other.db", "is an SQLite database, but not NSRL's"),
        ("endless.db", "not authorized"),
        ("delta.sql", "apply it to the previous release's database"),
        ("rds.zip", "unzip"),
        ("rds.db.gz", "save it as an uncompressed file"),
        ("cut.db", "malformed"),
    ] {
        fixture.assert_fails(source, BY_SHA256, expected);
    }
    // Files of an unknown format are usage errors, whether their content or only their name shows that.
    for source in ["rds.zip", "delta.sql", "missing.txt"] {
        let command = format!("dragnet dataset build --from {source} {BY_SHA256} --to \"file://$PWD/no\"");
        assert_eq!(fixture.try_shell(&command).status.code(), Some(64), "{source}");
    }
    fixture.assert_fails("rds.db", "--key hash --value-json", "it has sha256, sha1, md5, crc32, file_name");
    fixture.assert_fails("rds.db", "", BY_SHA256);
}

#[test]
fn every_form_of_checksums_gives_the_same_dataset() {
    let fixture = Fixture::new();
    let names: [&[u8]; 7] = [b"a\\n", b"b\nc", b"caf\xe9", b"d) = \"e\", f ", b" g", b"*h", b"#i"];
    fs::create_dir(fixture.path("files")).unwrap();
    for (index, name) in names.into_iter().enumerate() {
        fs::write(fixture.path("files").join(OsStr::from_bytes(name)), index.to_string()).unwrap();
    }
    fixture.write("files/same", "0");
    for algorithm in ["md5", "sha1", "sha256"] {
        let options = format!("--key {algorithm} --value file_name");
        fixture.shell(&format!(
            r"cd files; {algorithm}sum -- * > ../SUMS; {algorithm}sum -b -- * > ../binary.{algorithm}
              {algorithm}sum --tag -- * | tac > ../tagged.txt
              {{ printf '\357\273\277'; LC_ALL=C sed 's/$/\r/' ../SUMS; }} > ../windows.txt"
        ));
        let expected = fixture.build("SUMS", &options);
        assert_eq!((&expected["keys"], &expected["duplicate_rows"]), (&json!(7), &json!(1)));
        for source in [&format!("binary.{algorithm}"), "tagged.txt", "windows.txt"] {
            assert_eq!(fixture.build(source, &options)["content_digest"], expected["content_digest"], "{source}");
        }
    }
    for (index, name) in names.into_iter().enumerate() {
        assert_eq!(fixture.get("set", &fixture.hash("sha256", &index.to_string())), String::from_utf8_lossy(name));
    }
    fixture
        .shell(&format!("cat SUMS | dragnet dataset build --from /dev/stdin {BY_SHA256} --to \"file://$PWD/piped\""));
    assert_eq!(fixture.get("piped", &fixture.hash("sha256", "0")), "a\\n");
}

#[test]
fn invalid_checksums_are_explained() {
    let fixture = Fixture::new();
    fixture.shell("printf 1 > a; printf 2 > b");
    for (script, expected) in [
        ("md5sum a", "has no column \"sha256\"; it has md5, file_name"),
        ("sha256sum a; md5sum b", "row 2: the hash is md5, but earlier ones are sha256"),
        ("sha256sum a; sha256sum b | cut -c-40", "row 2: expected a hash and a file name"),
        ("sha256sum --zero a b", "without --zero"),
        (r"sha256sum a b | tr '\n' '\r'", "must end with LF or CRLF"),
    ] {
        fixture.shell(&format!("({script}) > SUMS"));
        fixture.assert_fails("SUMS", BY_SHA256, expected);
    }
}

#[test]
fn hash_sets_reject_duplicates_on_request() {
    let fixture = Fixture::new();
    fixture.write_nsrl("rds.db", MINIMAL);
    fixture.shell("printf 1 > a; printf 1 > b; sha256sum a b > SUMS; cut -c-64 SUMS > list.txt");
    for source in ["rds.db", "SUMS", "list.txt"] {
        fixture.assert_fails(source, "--key sha256 --value-json --on-duplicate error", "duplicate key");
    }
}

#[test]
fn lists_and_exports_can_be_keyed_by_md5_or_sha1() {
    let fixture = Fixture::new();
    let [md5, sha1] = ["md5", "sha1"].map(|algorithm| fixture.hash(algorithm, "one"));
    let header = "# \"md5_hash\",\"sha1_hash\",\"signature\"";
    fixture.write("full.csv", format!("####\r\n{header}\r\n\"{md5}\", \"{sha1}\", \"Emotet\"\r\n"));
    for (algorithm, hash) in [("md5", &md5), ("sha1", &sha1)] {
        fixture.build("full.csv", &format!("--key {algorithm}_hash --value signature"));
        assert_eq!(fixture.get("set", hash), "Emotet");
        fixture.write("list.txt", format!("{0}\r\n{0}\r\n", hash.to_uppercase()));
        fixture.build("list.txt", &format!("--key {algorithm} --value-json"));
        assert_eq!(fixture.get("set", hash), "{}");
    }
}

#[test]
fn a_key_loss_is_shown_until_it_is_confirmed() {
    let fixture = Fixture::new();
    let build = |keys: u32, environment: &str| {
        let output = fixture.try_shell(&format!(
            "seq -f %064g {keys} > list.txt; {environment}
             dragnet dataset build --from list.txt --key sha256 --value-json --to \"file://$PWD/set\""
        ));
        assert!(output.status.success(), "{}", stderr(&output));
        stderr(&output)
    };
    let list = || fixture.shell("dragnet dataset list \"file://$PWD/set\"");
    assert_eq!(build(100, ""), "");
    let warning = build(10, "");
    assert!(warning.contains("10 keys instead of 100") && warning.contains("dataset rollback file://"), "{warning}");
    assert!(list().contains("announced, unconfirmed: 10 keys instead of 100"), "{}", list());

    assert!(build(12, "").contains("12 keys instead of 100"));
    let rollback = fixture.shell("dragnet dataset rollback \"file://$PWD/set\" 2>&1");
    assert!(rollback.contains("is unconfirmed, because it has 10 keys instead of 100"), "{rollback}");

    let (_, command) = warning.split_once("if the loss is intended:").unwrap();
    assert!(fixture.shell(command).contains("announced and confirmed"));
    assert_eq!(build(1, "export DRAGNET_BUILD_ALLOW_KEY_LOSS=true"), "");
    assert!(!list().contains("unconfirmed"), "{}", list());
}

#[test]
fn a_table_of_hashes_still_rejects_duplicates() {
    let fixture = Fixture::new();
    let hash = fixture.hash("sha256", "one");
    fixture.write("padded.csv", format!("# sha256,file_name\n{hash}  ,a\n{hash}  ,b\n"));
    fixture.assert_fails("padded.csv", BY_SHA256, "duplicate key");
}

#[test]
fn invalid_utf8_is_an_error_only_in_a_used_column() {
    let fixture = Fixture::new();
    fixture.write("a.csv", b"key,note,value,r\xe9f\na,caf\xe9,1,\xff\n");
    fixture.write("a.jsonl", b"{\"key\":\"a\",\"note\":[\"caf\xe9\"],\"Value\":\"1\",\"r\xe9f\":0}\n");
    for source in ["a.csv", "a.jsonl"] {
        fixture.build(source, "--key key --value value");
        assert_eq!(fixture.get("set", "a"), "1");
        fixture.build(source, "--key key --columns value");
        assert_eq!(fixture.get("set", "a"), r#"{"value":"1"}"#);
        for options in ["key --value note", "key --columns value,NOTE", "key --value-json", "note --value value"] {
            fixture.assert_fails(source, &format!("--key {options}"), "valid UTF-8");
        }
    }
}

#[test]
fn get_finds_a_hash_in_either_case() {
    let fixture = Fixture::new();
    let [lower, upper, both] = ["one", "two", "three"].map(|content| fixture.hash("sha256", content));
    let rows = format!("{lower},1\n{},2\n{both},3\n{},4\nbeef,5\n", upper.to_uppercase(), both.to_uppercase());
    fixture.write("a.csv", format!("key,value\n{rows}"));
    fixture.build("a.csv", "--key key --value value --shards 4");
    for (key, value) in [(&lower.to_uppercase(), "1"), (&upper, "2"), (&both, "3"), (&both.to_uppercase(), "4")] {
        assert_eq!(fixture.get("set", key), value);
    }
    let other = fixture.try_shell("dragnet dataset get \"file://$PWD/set\" BEEF");
    assert!(stderr(&other).contains("has no key \"BEEF\""), "{}", stderr(&other));
}
