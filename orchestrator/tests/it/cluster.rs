//! Test harness: a cluster of real processes, with client helpers.

use std::{
    ffi::OsStr,
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
    time::Duration,
};

use protocol::{
    Channel,
    client::LeaderClient,
    dialer::Dialer,
    v1::{self, cluster_client::ClusterClient, scan_client::ScanClient},
};
use tempfile::TempDir;
use testkit::{Process, Signal, free_address, http, workspace_program};
pub(crate) use testkit::{TIMEOUT, asynchronous::eventually};

pub(crate) struct Cluster {
    /// The processes that have run as each member, the current one last.
    processes: Vec<Vec<Process>>,
    pub(crate) dir: TempDir,
    addresses: Vec<String>,
    http: Vec<String>,
    flags: Vec<String>,
    hosts: Option<PathBuf>,
    program: PathBuf,
    /// Opens the test's connections to members.
    pub(crate) dialer: Dialer,
}

impl Cluster {
    /// Starts `size` members in sequence and waits until all are voters.
    pub(crate) async fn start(size: usize) -> Self {
        Self::start_with(size, &[]).await
    }

    pub(crate) async fn start_with(size: usize, flags: &[&str]) -> Self {
        Self::start_with_dialer(Dialer::default(), size, flags).await
    }

    /// Like `start_with`, but connects with `dialer`, for members that require authentication.
    pub(crate) async fn start_with_dialer(dialer: Dialer, size: usize, flags: &[&str]) -> Self {
        let mut cluster = Self::not_started(size, flags);
        cluster.dialer = dialer;
        cluster.start_all().await;
        cluster
    }

    /// Starts all members.
    pub(crate) async fn start_all(&mut self) {
        self.spawn(0, &["--bootstrap"]);
        eventually("the first member is the leader", async || self.status(0).await.filter(|status| status.ready)).await;
        let size = self.addresses.len();
        for index in 1..size {
            self.restart(index);
        }
        self.wait_for_voters(size).await;
        // A member that lacks the last change of voters needs both of the first two voters for a majority.
        for index in 0..size {
            eventually("the member has the final configuration", async || {
                self.status(index).await.is_some_and(|status| has_voters(&status, size))
            })
            .await;
        }
    }

    /// Allocates addresses and directories without starting any process.
    pub(crate) fn not_started(size: usize, flags: &[&str]) -> Self {
        let addresses = || (0..size).map(|_| free_address()).collect();
        Self {
            dir: tempfile::tempdir().unwrap(),
            http: addresses(),
            addresses: addresses(),
            processes: (0..size).map(|_| Vec::new()).collect(),
            flags: flags.iter().map(ToString::to_string).collect(),
            hosts: None,
            program: workspace_program("orchestrator"),
            dialer: Dialer::default(),
        }
    }

    /// Sets the binary for members started from now on.
    pub(crate) fn set_program(&mut self, program: &OsStr) {
        self.program = program.into();
    }

    /// Sets `/etc/hosts` for members started from now on. Returns false if this machine does not support that.
    pub(crate) fn with_hosts(&mut self, hosts: &Path) -> bool {
        self.hosts = Some(hosts.to_owned());
        in_namespace(hosts, "true").status().is_ok_and(|status| status.success())
    }

    /// Starts `size` nodes with `--await-bootstrap`.
    pub(crate) async fn start_uninitialized(size: usize, flags: &[&str]) -> Self {
        let mut cluster = Self::not_started(size, flags);
        for index in 0..size {
            cluster.spawn_uninitialized(index).await;
        }
        cluster
    }

    /// Starts a node with `--await-bootstrap`, and waits until it responds.
    pub(crate) async fn spawn_uninitialized(&mut self, index: usize) {
        self.spawn(index, &["--await-bootstrap"]);
        eventually("the node responds", async || self.status(index).await).await;
    }

    pub(crate) fn node(&self, index: usize) -> ClusterClient<Channel> {
        ClusterClient::new(self.dialer.channel(&self.addresses[index]).unwrap())
    }

    /// Calls the leader, retrying as needed.
    pub(crate) async fn call_leader<T, Fut>(&self, call: impl Fn(ClusterClient<Channel>) -> Fut + Sync) -> T
    where
        T: Send + 'static,
        Fut: Future<Output = Result<tonic::Response<T>, tonic::Status>> + Send,
    {
        self.client().call(TIMEOUT, |channel| call(ClusterClient::new(channel))).await.unwrap().into_inner()
    }

    /// Bootstraps a cluster called `name` on a waiting node, and waits until that node is the leader.
    pub(crate) async fn init(&self, index: usize, name: &str) -> v1::RoleResponse {
        let response = self.node(index).found(v1::FoundRequest { cluster_id: name.to_owned() }).await.unwrap();
        eventually("the node is the leader", async || self.status(index).await.filter(|status| status.ready)).await;
        response.into_inner()
    }

    /// Calls `Join` on a waiting node, without adding it as a member.
    pub(crate) async fn join(&self, index: usize) -> v1::RoleResponse {
        let request = v1::JoinRequest { addresses: self.addresses(), cluster_id: String::new() };
        let joined = self.node(index).join(request).await.unwrap().into_inner();
        eventually("the node has started", async || {
            self.status(index).await.filter(|status| status.node_id == joined.node_id)
        })
        .await;
        joined
    }

    pub(crate) async fn add_learner(&self, index: usize, role: &v1::RoleResponse) {
        let request = v1::AddMemberRequest {
            node_id: role.node_id,
            address: self.addresses[index].clone(),
            cluster_id: role.cluster_id.clone(),
            learner_only: true,
        };
        self.call_leader(|mut client| {
            let request = request.clone();
            async move { client.add_member(request).await }
        })
        .await;
    }

    pub(crate) async fn promote(&self, node_id: u64) {
        let request = v1::PromoteMemberRequest { node_id, wait_ms: 30_000 };
        self.call_leader(|mut client| async move { client.promote_member(request).await }).await;
    }

    /// Joins a node, adds it as a learner, and promotes it.
    pub(crate) async fn add(&self, index: usize) -> u64 {
        let role = self.join(index).await;
        self.add_learner(index, &role).await;
        self.promote(role.node_id).await;
        role.node_id
    }

    /// Returns the IDs of the voters and learners according to the leader.
    pub(crate) async fn members(&self) -> (Vec<u64>, Vec<u64>) {
        let leader = self.wait_for_leader().await;
        let status = eventually("the leader responds", async || self.status(leader).await).await;
        let (voters, learners): (Vec<_>, Vec<_>) = status.members.into_iter().partition(|member| member.voter);
        let ids = |members: Vec<v1::Member>| members.into_iter().map(|member| member.node_id).collect();
        (ids(voters), ids(learners))
    }

    /// Changes a member's address for its next start.
    pub(crate) fn move_to(&mut self, index: usize, address: &str) {
        self.addresses[index] = address.to_owned();
    }

    /// Returns a member's status, retrying until it responds.
    pub(crate) async fn wait_for_status(&self, index: usize) -> v1::StatusResponse {
        eventually("the member responds", async || self.status(index).await).await
    }

    /// Returns the status and body of a GET request, retrying until the member responds.
    pub(crate) async fn wait_for_page(&self, index: usize, path: &str) -> (u16, String) {
        eventually("the member responds", async || self.get(index, path).await).await
    }

    /// Returns the status and body of a GET request.
    pub(crate) async fn get(&self, index: usize, path: &str) -> Option<(u16, String)> {
        let (address, path) = (self.http[index].clone(), path.to_owned());
        tokio::task::spawn_blocking(move || http::get(address, &path)).await.unwrap()
    }

    pub(crate) async fn wait_for_voters(&self, size: usize) {
        eventually("every member is a voter", async || {
            let leader = self.leader().await?;
            let status = self.status(leader).await?;
            has_voters(&status, size).then_some(())
        })
        .await;
    }

    /// Restarts a stopped member, with the other members as its join addresses.
    pub(crate) fn restart(&mut self, index: usize) {
        let others: Vec<_> = self.addresses.iter().enumerate().filter(|(i, _)| *i != index).collect();
        if others.is_empty() {
            return self.spawn(index, &[]);
        }
        let others = others.into_iter().map(|(_, address)| address.clone()).collect::<Vec<_>>().join(",");
        self.spawn(index, &["--join", &others]);
    }

    pub(crate) fn spawn(&mut self, index: usize, extra: &[&str]) {
        self.spawn_command(index, self.command(index).args(extra));
    }

    /// Starts a member with a custom command.
    pub(crate) fn spawn_command(&mut self, index: usize, command: &mut Command) {
        self.processes[index].push(Process::spawn(command));
    }

    fn process(&mut self, index: usize) -> &mut Process {
        self.processes[index].last_mut().expect("the member has started")
    }

    pub(crate) fn command(&self, index: usize) -> Command {
        let program = self.program.as_os_str();
        let mut command = match &self.hosts {
            Some(hosts) => in_namespace(hosts, program),
            None => Command::new(program),
        };
        command
            .arg("--dir")
            .arg(self.member_dir(index))
            .args(["--listen", &self.addresses[index], "--storage", &self.storage_url(), "--log-level", "info"])
            .args(["--http-listen", &self.http[index]])
            .args(&self.flags)
            // Scripted workers write no objects, which would all count as lost.
            .env("DRAGNET_VERIFY_OBJECTS_PER_S", "0");
        command
    }

    pub(crate) fn member_dir(&self, index: usize) -> PathBuf {
        self.dir.path().join(format!("orchestrator-{index}"))
    }

    pub(crate) fn storage_url(&self) -> String {
        format!("file://{}/objects", self.dir.path().display())
    }

    pub(crate) fn log(&self, index: usize) -> String {
        self.processes[index].iter().map(Process::log).collect()
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        self.addresses.clone()
    }

    pub(crate) fn address(&self, index: usize) -> &str {
        &self.addresses[index]
    }

    pub(crate) fn client(&self) -> LeaderClient {
        LeaderClient::new(self.addresses()).with_dialer(self.dialer.clone())
    }

    /// Kills a member with SIGKILL.
    pub(crate) fn kill(&mut self, index: usize) {
        self.process(index).kill();
    }

    pub(crate) fn signal(&self, index: usize, signal: Signal) {
        self.processes[index].last().expect("the member has started").signal(signal);
    }

    /// Sends SIGTERM and returns the exit status.
    pub(crate) async fn stop(&mut self, index: usize) -> ExitStatus {
        self.signal(index, Signal::TERM);
        self.wait_for_exit(index).await
    }

    pub(crate) async fn wait_for_exit(&mut self, index: usize) -> ExitStatus {
        let process = self.process(index);
        eventually("the member exits", async || process.try_wait()).await
    }

    pub(crate) async fn status(&self, index: usize) -> Option<v1::StatusResponse> {
        status_with_dialer(&self.dialer, &self.addresses[index]).await
    }

    /// Returns a reachable member that reports itself as the leader.
    pub(crate) async fn leader(&self) -> Option<usize> {
        for index in 0..self.addresses.len() {
            if let Some(status) = self.status(index).await
                && status.leader_id == status.node_id
                && status.node_id != 0
            {
                return Some(index);
            }
        }
        None
    }

    pub(crate) async fn wait_for_leader(&self) -> usize {
        eventually("a leader is elected", async || self.leader().await).await
    }

    pub(crate) async fn put_corpus(&self, name: &str) -> v1::PutCorpusResponse {
        self.put_corpus_with(name, None).await
    }

    /// Adds a corpus with archives off, which a new cluster accepts even while a member is unreachable.
    pub(crate) async fn put_plain_corpus(&self, name: &str) -> v1::PutCorpusResponse {
        self.put_corpus_with(name, Some(v1::ArchiveSetting::default())).await
    }

    async fn put_corpus_with(&self, name: &str, archives: Option<v1::ArchiveSetting>) -> v1::PutCorpusResponse {
        let request = v1::PutCorpusRequest {
            key: Some(key(name)),
            url: format!("file:///corpora/{name}"),
            max_file_bytes: 0,
            listing_interval_ms: 3_600_000,
            datasets: Vec::new(),
            archives,
            ..v1::PutCorpusRequest::default()
        };
        let put = |channel| {
            let request = request.clone();
            async move { ScanClient::new(channel).put_corpus(request).await }
        };
        self.client().call(TIMEOUT, put).await.unwrap().into_inner()
    }

    /// Pushes a ruleset of one rule whose text is `text`.
    pub(crate) async fn put_ruleset(&self, name: &str, text: &str) -> v1::PutRulesetResponse {
        let request = v1::PutRulesetRequest {
            key: Some(key(name)),
            artifact: artifact(text),
            ..v1::PutRulesetRequest::default()
        };
        let put = |channel| {
            let request = request.clone();
            async move { ScanClient::new(channel).put_ruleset(request).await }
        };
        self.client().call(TIMEOUT, put).await.unwrap().into_inner()
    }

    pub(crate) async fn corpora(&self) -> Vec<v1::Corpus> {
        let list = |channel| async move {
            ScanClient::new(channel).list_corpora(v1::ListCorporaRequest { tenant: String::new() }).await
        };
        self.client().call(TIMEOUT, list).await.unwrap().into_inner().corpora
    }

    pub(crate) async fn hunts(&self) -> Vec<v1::Hunt> {
        let list = |channel| async move {
            let request = v1::ListHuntsRequest { include_superseded: true, ..Default::default() };
            ScanClient::new(channel).list_hunts(request).await
        };
        self.client().call(TIMEOUT, list).await.unwrap().into_inner().hunts
    }

    /// Waits until all members have applied the same entries, and checks that they agree on the state.
    pub(crate) async fn check_replicas_agree(&self) {
        eventually("all members hold one state", async || {
            let mut digests = Vec::new();
            for index in 0..self.addresses.len() {
                let status = self.status(index).await?;
                digests.push((status.applied_index, status.state_digest));
            }
            let same_index = digests.iter().all(|(index, digest)| *index == digests[0].0 && !digest.is_empty());
            if same_index {
                assert!(digests.iter().all(|(_, digest)| *digest == digests[0].1), "states differ at one index");
            }
            same_index.then_some(())
        })
        .await;
    }
}

/// Returns whether there are `size` members, all of them voters, and no change is in progress.
fn has_voters(status: &v1::StatusResponse, size: usize) -> bool {
    status.members.len() == size && status.members.iter().all(|member| member.voter) && !status.voters_change
}

/// Returns a command that runs `program` with a different hosts file. Uses `exec`, so the process ID is preserved.
fn in_namespace(hosts: &Path, program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--mount", "sh", "-c", "mount --bind \"$0\" /etc/hosts && exec \"$@\""]);
    command.arg(hosts).arg(program);
    command
}

pub(crate) async fn status_of(address: &str) -> Option<v1::StatusResponse> {
    status_with_dialer(&Dialer::default(), address).await
}

async fn status_with_dialer(dialer: &Dialer, address: &str) -> Option<v1::StatusResponse> {
    let mut client = ClusterClient::new(dialer.channel(address).unwrap());
    let response = tokio::time::timeout(
        Duration::from_secs(2),
        client.status(v1::StatusRequest { brief: false, ..Default::default() }),
    )
    .await;
    Some(response.ok()?.ok()?.into_inner())
}

pub(crate) fn key(name: &str) -> v1::Key {
    v1::Key { tenant: "default".to_owned(), name: name.to_owned() }
}

pub(crate) fn artifact(text: &str) -> Vec<u8> {
    let source = types::RulesetSource { namespace: "rules".to_owned(), text: text.to_owned() };
    let artifact = rules::split(vec![source]);
    serde_json::to_vec(&artifact).unwrap()
}
