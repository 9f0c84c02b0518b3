//! Runs the MinIO example of `docs/reference/applications.md`, with other ports and a smaller cluster.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::{Process, Signal, eventually, free_port, free_ports, package_path, skip};

use crate::{cluster::PROGRAM, real_servers::server::Server};

/// The environment of the guide's reader. Dragnet gets no credentials but those that the guide creates.
struct Terminal {
    dir: TempDir,
    tools: PathBuf,
    endpoint: &'static str,
    cluster_port: u16,
}

impl Terminal {
    fn start(&self, script: &str) -> Process {
        let programs = Path::new(PROGRAM).parent().unwrap();
        let path = format!("{}:{}:{}", programs.display(), self.tools.display(), env::var("PATH").unwrap());
        let mut command = Command::new("bash");
        command.args(["-e", "-c", script]).current_dir(&self.dir).env_clear();
        command.env("PATH", path).env("HOME", self.dir.path()).env("MC_UPDATE", "off");
        command.env("DRAGNET_CLUSTER", format!("127.0.0.1:{}", self.cluster_port));
        command.env("AWS_ENDPOINT_URL_STS", self.endpoint).env("AWS_METADATA_ENDPOINT", self.endpoint);
        Process::spawn(&mut command)
    }

    /// Runs a script that must succeed, and returns its output.
    #[track_caller]
    fn run(&self, script: &str) -> String {
        let mut shell = self.start(script);
        assert!(shell.wait().success(), "{script}");
        shell.log()
    }

    /// Returns the example's shell blocks.
    fn example(&self) -> Vec<String> {
        let page = fs::read_to_string(package_path("../docs/reference/applications.md")).unwrap();
        let section = page.split_once("### Example with MinIO").unwrap().1.split("\n##").next().unwrap();
        let (port, web_port) = (self.cluster_port, free_port());
        let up = format!("exec dragnet up --json --orchestrators 1 --scanners 1 --port {port} --web-port {web_port}\n");
        let section = section
            .replace("http://127.0.0.1:9000", self.endpoint)
            .replace(":7680/", &format!(":{web_port}/"))
            .replace("dragnet up\n", &up);
        section.split("```sh\n").skip(1).map(|block| block.split_once("```").unwrap().0.to_owned()).collect()
    }

    fn upload(&self, key: &str, content: &str) {
        self.run(&format!("echo {content} > {key}; mc cp {key} minio/uploads"));
    }

    #[track_caller]
    fn wait_for_tag(&self, key: &str, verdict: &str) {
        eventually(&format!("{key} is tagged as {verdict}"), || {
            let tags = self.run(&format!("mc tag list --json minio/uploads/{key}"));
            tags.contains(&format!(r#""dragnet-verdict":"{verdict}""#))
        });
    }

    /// Gives the tagger's permissions to the reader's STS sessions, and not to its own key. MinIO has no roles.
    fn replace_tagger_with_role(&self) {
        let text = fs::read_to_string(self.dir.path().join("tagger.json")).unwrap();
        let mut policy: Value = serde_json::from_str(&text).unwrap();
        policy["Statement"][0]["Condition"] = json!({"StringEquals": {"aws:principaltype": "AssumedRole"}});
        fs::write(self.dir.path().join("role.json"), policy.to_string()).unwrap();
        self.run("mc admin policy create minio role role.json; mc admin policy attach minio role --user reader");
        self.run("dragnet alerts remove tags; mc admin user remove minio tagger");
        let (url, role) = (self.endpoint, "arn:aws:iam::123456789012:role/tagger");
        self.run(&format!("dragnet alerts add tags --format s3-tags --corpus uploads --url {url} --role-arn {role}"));
    }
}

#[test]
#[ignore = "needs MinIO and mc; run by `make servers`"]
fn guide_tags_uploads_and_existing_objects_on_minio() {
    let Some(server) = Server::start_or_skip("minio") else { return };
    let cache = env::var("XDG_CACHE_HOME").unwrap_or_else(|_| format!("{}/.cache", env::var("HOME").unwrap()));
    let tools = Path::new(&cache).join("dragnet/tools");
    if !tools.join("mc").exists() {
        skip("mc is not installed: run `make servers`");
        return;
    }
    let [endpoint, user, password] =
        ["AWS_ENDPOINT", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].map(|name| server.variable(name).unwrap());
    let terminal = Terminal { dir: TempDir::new().unwrap(), tools, endpoint, cluster_port: free_ports(3) };
    terminal.run(&format!("mc alias set minio {endpoint} {user} {password}; mc ready minio; mc mb minio/uploads"));
    terminal.upload("unversioned", "hay");

    let [users, up, gate, events, upload]: [String; 5] = terminal.example().try_into().unwrap();
    terminal.run(&users);
    let mut cluster = terminal.start(&up).stopped_by(Signal::TERM);
    cluster.wait_for_log("\"ready\":true");
    terminal.run(&[gate, events, upload].concat());
    // The first listing is over, so only an event reveals this upload.
    terminal.upload("malware", "needle");
    terminal.wait_for_tag("malware", "matched");

    terminal.run("dragnet verdict uploads unversioned --wait 1m; dragnet alerts replay tags");
    terminal.wait_for_tag("unversioned", "clean");

    terminal.replace_tagger_with_role();
    terminal.upload("later", "straw");
    terminal.wait_for_tag("later", "clean");
    terminal.run("sed -i s/needle/hay/g gate.yar; dragnet rules push gate.yar");
    terminal.wait_for_tag("unversioned", "matched");
}
