//! Tests `dragnet dataset build --partitioned` and `--if-changed`.

use std::{fs, process::Output};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cluster::{dragnet, stderr, stdout};

/// A source in `rows/` that is partitioned for 3 shards. Shard 1 is empty.
struct Fixture {
    dir: TempDir,
    url: String,
}

impl Fixture {
    fn new() -> Self {
        let dir = TempDir::new().unwrap();
        let fixture = Self { url: format!("file://{}/facts", dir.path().display()), dir };
        fixture.write("rows/dragnet_shard=0/part-0.csv", "key,value\nb,2\n");
        fixture.write("rows/dragnet_shard=2/part-0.csv", "key,value\na,1\nd,4\n");
        fixture.write("rows/_SUCCESS", "");
        fixture
    }

    fn write(&self, name: &str, content: &str) {
        let path = self.dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    fn build(&self, options: &str) -> Output {
        let mut command = dragnet(&["dataset", "build", "--key", "key", "--value-json", "--to", &self.url]);
        command.args(options.split(' ')).current_dir(&self.dir).output().unwrap()
    }

    fn json(&self, options: &str) -> Value {
        let output = self.build(&format!("{options} --json"));
        assert!(output.status.success(), "{options}: {}", stderr(&output));
        serde_json::from_slice(&output.stdout).unwrap()
    }

    fn assert_fails(&self, options: &str, code: i32, message: &str) {
        let output = self.build(options);
        let error = stderr(&output);
        assert!(output.status.code() == Some(code) && error.contains(message), "{}: {error}", output.status);
    }

    /// Runs the 3 parts of a distributed build, and returns their results.
    fn parts(&self, options: &str) -> [Value; 3] {
        [0, 1, 2].map(|shard| self.json(&format!("{options} --part {shard}")))
    }

    fn is_announced(&self) -> bool {
        self.dir.path().join("facts/announced.json").exists()
    }
}

const PARTITIONED: &str = "--partitioned --from rows --shards 3";

#[test]
fn parts_read_their_own_rows_and_add_up_to_a_single_build() {
    let fixture = Fixture::new();
    let options = format!("{PARTITIONED} --build-id a");
    assert_eq!(fixture.parts(&options).map(|part| part["source_bytes_read"].clone()), [14, 0, 18]);
    let finished = fixture.json(&format!("{options} --finish"));
    assert_eq!([&finished["announced"], &finished["unchanged"]], [true, false]);

    let on_one_machine =
        fixture.json(&format!("--partitioned --shards 3 --from file://{}/rows", fixture.dir.path().display()));
    assert_eq!(on_one_machine["source_bytes_read"], 32);
    fixture.write("flat.csv", "key,value\na,1\nb,2\nd,4\n");
    let digest = &fixture.json("--from flat.csv")["content_digest"];
    assert_eq!([&finished["content_digest"], &on_one_machine["content_digest"]], [digest; 2]);

    fs::remove_dir_all(fixture.dir.path().join("rows")).unwrap();
    assert_eq!(fixture.json(&format!("{options} --finish"))["version"], finished["version"]);
}

#[test]
fn errors_name_the_cause_and_announce_nothing() {
    let fixture = Fixture::new();
    for step in ["", " --build-id a --part 2"] {
        let fails = |options: &str, code, message| fixture.assert_fails(&format!("{options}{step}"), code, message);
        fails("--partitioned --from rows --shards 8", 1, "but its key");
        fails("--partitioned --from rows --shards 2", 1, "directory of shard 2, but the build has 2 shards");
        fails(&format!("{PARTITIONED} --on-duplicate first"), 64, "does not preserve the order of rows");
        fails(&format!("{PARTITIONED} --from rows"), 64, "pass --from only once");
        fails("--partitioned --from rows/dragnet_shard=0", 1, "has no _SUCCESS marker");
        fails("--partitioned --from rows/dragnet_shard=0/part-0.csv", 1, "there is no directory");
        fails("--partitioned --from missing", 1, "there is no directory missing");
    }
    for stray in ["extra.csv", "dragnet_shard=__HIVE_DEFAULT_PARTITION__/a.csv", "day=1/dragnet_shard=0/a.csv"] {
        let path = format!("rows/{stray}");
        fixture.write(&path, "key,value\n");
        fixture.assert_fails(PARTITIONED, 1, &format!("{path} is not in a top-level dragnet_shard=I directory"));
        fs::remove_file(fixture.dir.path().join(path)).unwrap();
    }
    fixture.parts(&format!("{PARTITIONED} --build-id a"));
    fixture.write("rows/dragnet_shard=1/late.csv", "key,value\nc,3\n");
    fixture.assert_fails(&format!("{PARTITIONED} --build-id a --finish"), 1, "the source changed during build a");
    assert!(!fixture.is_announced());
}

#[test]
fn every_step_skips_an_unchanged_source() {
    for source in [PARTITIONED, "--from rows --shards 3"] {
        let fixture = Fixture::new();
        let first = fixture.json(&format!("{source} --if-changed"));
        assert_eq!(first["unchanged"], false);
        let options = format!("{source} --if-changed --build-id a");
        let finish = format!("{options} --finish");
        for step in fixture.parts(&options).into_iter().chain([fixture.json(&finish)]) {
            let result = json!([step["unchanged"], step["version"], step["bytes"], step["source_bytes_read"]]);
            assert_eq!(result, json!([true, first["version"], first["bytes"], 0]));
        }

        fixture.write("rows/dragnet_shard=1/new.csv", "key,value\nc,3\n");
        fixture.assert_fails(&finish, 1, "the source has changed since");
        fixture.parts(&options);
        let second = fixture.json(&finish);
        assert_eq!(json!([second["unchanged"], second["keys"]]), json!([false, 4]));

        assert!(
            dragnet(&["dataset", "rollback", &fixture.url, "--reason", "wrong"]).output().unwrap().status.success()
        );
        let skipped = fixture.json(&format!("{source} --if-changed"));
        assert_eq!([&skipped["version"], &skipped["rolled_back"]], [&first["version"], &second["version"]]);
        assert!(stdout(&fixture.build(&format!("{source} --if-changed"))).contains("which was rolled back"));
    }
}
