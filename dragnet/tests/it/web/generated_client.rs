//! Generates the Python client of `docs/reference/http-api.md` from a running server, and runs its program.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use super::Web;
use crate::cluster::{PROGRAM, stderr, stdout};

const PAGE: &str = "../docs/reference/http-api.md";
const SECTION: &str = "## Generate a Python client\n";
/// The address in the guide, which the test replaces with that of its own server.
const URL: &str = "http://127.0.0.1:7680";

/// Returns the language and the content of each code block that has this fence.
fn blocks<'a>(text: &'a str, fence: &str) -> Vec<(&'a str, &'a str)> {
    text.split(fence).skip(1).step_by(2).map(|block| block.split_once('\n').unwrap()).collect()
}

/// Runs a script in `dir` against the cluster, in the virtual environment that has the generator.
fn run(web: &Web, dir: &Path, script: &str) -> Output {
    let cache = env::var_os("XDG_CACHE_HOME").map_or_else(|| env::home_dir().unwrap().join(".cache"), PathBuf::from);
    let tools = cache.join("dragnet/tools/openapi-client/bin");
    assert!(tools.is_dir(), "openapi-python-client is not installed: run `tools/setup.sh`");
    let programs = Path::new(PROGRAM).parent().unwrap();
    let path = format!("{}:{}:{}", tools.display(), programs.display(), env::var("PATH").unwrap());
    let mut shell = Command::new("timeout");
    shell.args(["240", "bash", "-e", "-o", "pipefail", "-c", script]).current_dir(dir).env("PATH", path);
    shell.env("DRAGNET_CLUSTER", format!("127.0.0.1:{}", web.cluster.port)).env_remove("DRAGNET_TENANT");
    // Without an index, `pip install` succeeds only if the guide names the version that is installed.
    shell.env("PIP_NO_INDEX", "1").env("no_proxy", "127.0.0.1");
    shell.output().unwrap()
}

#[test]
#[ignore = "needs openapi-python-client, which tools/setup.sh installs"]
fn generated_client_prints_what_the_guide_shows() {
    let web = Web::start();
    let page = fs::read_to_string(testkit::package_path(PAGE)).unwrap();
    let page = page.replace(URL, web.url.trim_end_matches('/'));
    let (earlier, rest) = page.split_once(SECTION).unwrap();
    let section = blocks(rest.split("\n## ").next().unwrap(), "~~~");
    let [("sh", generate), ("python", program), ("text", expected)] = section[..] else { panic!("{section:?}") };

    // The earlier examples create the token and the finding.
    let mut script = String::new();
    for (language, commands) in blocks(earlier, "```") {
        if language == "sh" {
            script += commands;
        }
    }
    script += generate;
    script += "python3 program.py > printed.txt\n";
    let dir = web.cluster.write_dir("guide", &[("program.py", program)]);
    let output = run(&web, &dir, &script);
    assert!(output.status.success(), "{}{}", stdout(&output), stderr(&output));
    assert_eq!(fs::read_to_string(dir.join("printed.txt")).unwrap(), expected);

    // The generator also succeeds if it omits a part of the API, so check that the guide names all of its warnings.
    let log = stdout(&output) + &stderr(&output);
    let warnings: Vec<_> = log.lines().filter(|line| line.starts_with("WARNING parsing")).collect();
    let downloads = [
        "WARNING parsing GET /tenants/{tenant}/files/{sha256}/download within files.",
        "WARNING parsing GET /tenants/{tenant}/queries/{query}/download within files.",
    ];
    assert_eq!(warnings, downloads, "{log}");

    let refused = run(&web, &dir, "TOKEN=invalid python3 program.py");
    assert_eq!(stderr(&refused), "unauthenticated\n");
    assert_eq!(refused.status.code(), Some(1));
}
