//! Runs the examples in `docs/reference/http-api.md`, and checks the output that the guide shows.

use std::{env, fs, path::Path, process::Command};

use super::Web;
use crate::cluster::{PROGRAM, stderr, stdout};

const PAGE: &str = "../docs/reference/http-api.md";
/// The address in the guide, which the test replaces with that of its own server.
const URL: &str = "http://127.0.0.1:7680";

#[test]
fn examples_print_what_the_guide_shows() {
    let web = Web::start();
    let page = fs::read_to_string(testkit::package_path(PAGE)).unwrap();
    assert!(page.contains(URL));
    let page = page.replace(URL, web.url.trim_end_matches('/'));
    let (mut script, mut expected) = (String::new(), String::new());
    for block in page.split("```").skip(1).step_by(2) {
        match block.split_once('\n').unwrap() {
            ("sh", commands) => script += commands,
            ("python", program) => script += &format!("python3 - <<'END'\n{program}END\n"),
            ("text", output) => expected += output,
            (language, _) => panic!("cannot run a block of {language:?}"),
        }
    }
    let path = format!("{}:{}", Path::new(PROGRAM).parent().unwrap().display(), env::var("PATH").unwrap());
    let dir = web.cluster.write_dir("guide", &[]);
    let mut shell = Command::new("timeout");
    shell.args(["120", "bash", "-e", "-o", "pipefail", "-c", &script]).current_dir(&dir).env("PATH", path);
    shell.env("DRAGNET_CLUSTER", format!("127.0.0.1:{}", web.cluster.port)).env_remove("DRAGNET_TENANT");
    let output = shell.env("no_proxy", "127.0.0.1").output().unwrap();
    assert!(output.status.success(), "{}{}", stdout(&output), stderr(&output));
    assert_eq!(stdout(&output), expected);
    assert!(fs::read_to_string(dir.join("findings.csv")).unwrap().contains("case 42"));
    assert!(fs::read(dir.join("sample.zip")).unwrap().starts_with(b"PK"));
}
