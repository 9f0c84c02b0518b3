//! Starts and stops the processes of a local cluster in the right order.

use std::{collections::BTreeMap, ffi::OsString, time::Duration};

use anyhow::{Context as _, Result, anyhow, bail};
use protocol::{dialer::Dialer, v1};
use rustix::process::{Pid, Signal, kill_process};
use tokio::{
    sync::{Mutex, watch},
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{
    kv::{self, KvConfig},
    layout::{Layout, Settings},
    process::{self, DesiredState, ProcessSpec, StatusCallback},
};

/// Startup timeout. Allows for a first start, including fsyncs and elections, on a slow and busy disk.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Time to wait for the remaining members of an existing cluster once a majority is ready.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(10);
/// Shutdown grace period for the worker, which commits or returns its jobs within 20 s.
const WORKER_GRACE_PERIOD: Duration = Duration::from_secs(25);
/// Shutdown grace period for a member, which transfers leadership and closes its log within 10 s.
const ORCHESTRATOR_GRACE_PERIOD: Duration = Duration::from_secs(15);
/// Shutdown grace period for a key-value server, which finishes its requests within 10 s.
const KV_SERVER_GRACE_PERIOD: Duration = Duration::from_secs(15);
/// The display name of the only worker.
pub(crate) const WORKER_NAME: &str = "local";
const WORKER_PROCESS: &str = "scan-worker";

/// The configuration of a local cluster.
#[derive(Debug)]
pub(crate) struct ClusterConfig {
    pub(crate) layout: Layout,
    pub(crate) settings: Settings,
    pub(crate) scanners: usize,
    pub(crate) kv: KvConfig,
}

/// The running processes of a local cluster.
pub(crate) struct LocalCluster {
    config: ClusterConfig,
    on_status: StatusCallback,
    /// Control handles by process name.
    handles: BTreeMap<String, ProcessHandle>,
    /// One supervisor task per process. A task ends when its process is told to stop, or returns an error if its
    /// process cannot run.
    tasks: Mutex<JoinSet<(String, Result<()>)>>,
}

struct ProcessHandle {
    spec: ProcessSpec,
    desired: watch::Sender<DesiredState>,
    pid: watch::Receiver<Option<u32>>,
}

impl LocalCluster {
    pub(crate) fn new(config: ClusterConfig, on_status: StatusCallback) -> Self {
        Self { config, on_status, handles: BTreeMap::new(), tasks: Mutex::default() }
    }

    pub(crate) fn config(&self) -> &ClusterConfig {
        &self.config
    }

    /// Sets the datasets to serve. Must be called before `start`.
    pub(crate) fn set_datasets(&mut self, settings: Settings, kv: KvConfig) {
        (self.config.settings, self.config.kv) = (settings, kv);
    }

    /// Starts all processes, and returns once a leader is elected and the worker is connected.
    ///
    /// After an error or cancellation, started processes keep running until [`LocalCluster::stop`] is called.
    pub(crate) async fn start(&mut self) -> Result<()> {
        let members = self.config.settings.orchestrators;
        let is_restart = self.config.settings.bootstrapped;
        if is_restart {
            // Save an increased member count first. If this start is interrupted, new members may already be voters.
            self.config.layout.save(&self.config.settings)?;
            (1..=members).for_each(|member| self.start_orchestrator(member, StartMode::Join));
        } else {
            self.start_orchestrator(1, StartMode::Bootstrap);
            self.wait_for(wait_ready(self.config.settings.addresses()[..1].to_vec()), &["orchestrator-1"]).await?;
            self.config.settings.bootstrapped = true;
            self.config.layout.save(&self.config.settings)?;
            (2..=members).for_each(|member| self.start_orchestrator(member, StartMode::Join));
        }
        let names: Vec<_> = (1..=members).map(orchestrator_name).collect();
        let names: Vec<_> = names.iter().map(String::as_str).collect();
        let straggler_timeout = is_restart.then_some(STRAGGLER_TIMEOUT);
        let missing = self.wait_for(wait_members(self.config.settings.addresses(), straggler_timeout), &names).await?;
        for member in missing {
            let (name, dir) = (orchestrator_name(member), self.config.layout.orchestrator(member));
            (self.on_status)(&format!(
                "{name} has not joined or is not ready; continuing without it. If this persists, stop the cluster, \
                 remove {}, and start again",
                dir.display()
            ));
        }
        self.start_kv_servers()?;
        self.start_worker();
        self.wait_for(wait_worker(self.config.settings.addresses()), &[WORKER_PROCESS]).await
    }

    /// Waits for the future `ready` to complete. Fails on timeout, or as soon as a process cannot run.
    async fn wait_for<T>(&mut self, ready: impl Future<Output = T>, processes: &[&str]) -> Result<T> {
        tokio::select! {
            ready = ready => Ok(ready),
            error = self.failed() => Err(error),
            () = sleep(START_TIMEOUT) => {
                let seconds = START_TIMEOUT.as_secs();
                let spec = processes.iter().find_map(|name| self.handles.get(*name)).map(|handle| &handle.spec);
                let spec = spec.context("no process was started")?;
                Err(process::failure(spec, &format!("was not ready within {seconds} s")))
            }
        }
    }

    /// Waits until a process fails permanently, and returns the error.
    pub(crate) async fn failed(&self) -> anyhow::Error {
        let mut tasks = self.tasks.lock().await;
        while let Some(ended) = tasks.join_next().await {
            match ended {
                Ok((_, Ok(()))) => {}
                Ok((name, Err(error))) => return error.context(format!("failed to run {name}")),
                Err(panic) => return anyhow!(panic).context("a supervisor task panicked"),
            }
        }
        std::future::pending().await
    }

    /// Stops the worker, the key-value servers, the followers and then the leader. This order causes the least
    /// disruption.
    pub(crate) async fn stop(&self) {
        self.terminate(&[WORKER_PROCESS.to_owned()], DesiredState::Stop).await;
        let servers: Vec<_> = (1..=self.config.kv.servers()).map(kv::server_name).collect();
        self.terminate(&servers, DesiredState::Stop).await;
        let leader = self.leader().await.map(orchestrator_name);
        let members = (1..=self.config.settings.orchestrators).map(orchestrator_name);
        let (leaders, followers): (Vec<_>, Vec<_>) = members.partition(|name| Some(name) == leader.as_ref());
        self.terminate(&followers, DesiredState::Stop).await;
        self.terminate(&leaders, DesiredState::Stop).await;
    }

    /// Kills all remaining processes immediately.
    pub(crate) async fn kill(&self) {
        let names: Vec<_> = self.handles.keys().cloned().collect();
        self.terminate(&names, DesiredState::Kill).await;
    }

    /// Sets the desired state of the named processes to `state`, and waits for them to exit.
    async fn terminate(&self, names: &[String], state: DesiredState) {
        let handles: Vec<_> = names.iter().filter_map(|name| self.handles.get(name)).collect();
        for handle in &handles {
            handle.desired.send_replace(state);
        }
        for handle in handles {
            // An error means that the task has ended, and so has its process.
            let _ = handle.pid.clone().wait_for(Option::is_none).await;
        }
    }

    /// Returns the leader's member number, counting from 1.
    pub(crate) async fn leader(&self) -> Option<u16> {
        let addresses = self.config.settings.addresses();
        let status = leader_status(&addresses).await?;
        let index = addresses.iter().position(|address| *address == status.leader_address)?;
        u16::try_from(index + 1).ok()
    }

    /// Returns the IDs of the running processes by name.
    pub(crate) fn pids(&self) -> BTreeMap<String, u32> {
        let running = self.handles.iter().filter_map(|(name, handle)| Some((name.clone(), (*handle.pid.borrow())?)));
        running.collect()
    }

    /// Kills a member with SIGKILL and suspends its restart until [`Self::restart_member`]. Returns its PID.
    ///
    /// The restart is suspended because a leader that is back within 1 s may keep its leadership.
    pub(crate) fn kill_member(&self, member: u16) -> Result<u32> {
        let name = orchestrator_name(member);
        let handle = self.handles.get(&name).with_context(|| format!("{name} was never started"))?;
        let pid = (*handle.pid.borrow()).with_context(|| format!("{name} is not running"))?;
        let raw = Pid::from_raw(pid.cast_signed()).context("invalid process ID")?;
        handle.desired.send_replace(DesiredState::Hold);
        kill_process(raw, Signal::KILL).with_context(|| format!("failed to kill process {pid}"))?;
        Ok(pid)
    }

    /// Restarts a member that `kill_member` killed.
    pub(crate) fn restart_member(&self, member: u16) {
        if let Some(handle) = self.handles.get(&orchestrator_name(member)) {
            // Do not override a stop that was requested in the meantime.
            handle.desired.send_if_modified(|state| {
                let held = *state == DesiredState::Hold;
                if held {
                    *state = DesiredState::Run;
                }
                held
            });
        }
    }

    fn start_orchestrator(&mut self, member: u16, mode: StartMode) {
        let ClusterConfig { layout, settings, .. } = &self.config;
        let addresses = settings.addresses();
        let own = &addresses[usize::from(member) - 1];
        let mut args: Vec<OsString> = Vec::new();
        let mut flag = |name: &str, value: OsString| args.extend([name.into(), value]);
        flag("--dir", layout.orchestrator(member).into());
        flag("--listen", own.into());
        flag("--storage", storage_url(layout).into());
        flag("--local-auth", layout.objects().into());
        match mode {
            StartMode::Bootstrap => args.push("--bootstrap".into()),
            StartMode::Join => {
                let others: Vec<_> = addresses.iter().filter(|address| *address != own).cloned().collect();
                // A single member has no peers to join and starts from its own data.
                let join = if others.is_empty() { own.clone() } else { others.join(",") };
                args.extend(["--join".into(), join.into()]);
            }
        }
        let name = orchestrator_name(member);
        let log = layout.log(&name);
        self.spawn(ProcessSpec { name, program: "orchestrator", args, log, grace_period: ORCHESTRATOR_GRACE_PERIOD });
    }

    /// Starts the key-value servers without waiting for them. A worker that cannot reach them notes this in its
    /// findings and retries.
    fn start_kv_servers(&mut self) -> Result<()> {
        let ClusterConfig { layout, kv, .. } = &self.config;
        kv.write_topology(layout)?;
        let spec = |server| {
            let name = kv::server_name(server + 1);
            let (args, log) = (kv.server_args(layout, server), layout.log(&name));
            ProcessSpec { name, program: "kv-server", args, log, grace_period: KV_SERVER_GRACE_PERIOD }
        };
        let specs: Vec<_> = (0..kv.servers()).map(spec).collect();
        specs.into_iter().for_each(|spec| self.spawn(spec));
        Ok(())
    }

    fn start_worker(&mut self) {
        let ClusterConfig { layout, settings, scanners, kv } = &self.config;
        let args: [OsString; 10] = [
            "--orchestrators".into(),
            settings.addresses().join(",").into(),
            "--exclude-dir".into(),
            layout.root().into(),
            "--cache-dir".into(),
            layout.ruleset_cache().into(),
            "--scanners".into(),
            scanners.to_string().into(),
            "--name".into(),
            WORKER_NAME.into(),
        ];
        let (name, mut args) = (WORKER_PROCESS.to_owned(), [args.to_vec(), kv.worker_args()].concat());
        args.extend(settings.dark_reads.worker_args(kv));
        if let Some(path) = &settings.archive_passwords {
            args.extend(["--archive-passwords".into(), path.into()]);
        }
        if kv.metrics_port().is_some() {
            args.extend(["--local-auth".into(), layout.objects().into()]);
        }
        let log = layout.log(WORKER_PROCESS);
        self.spawn(ProcessSpec { name, program: "scan-worker", args, log, grace_period: WORKER_GRACE_PERIOD });
    }

    fn spawn(&mut self, spec: ProcessSpec) {
        let (desired, desired_receiver) = watch::channel(DesiredState::Run);
        let (send_pid, pid) = watch::channel(None);
        let name = spec.name.clone();
        let running = process::supervise(spec.clone(), desired_receiver, send_pid, self.on_status.clone());
        let task_name = name.clone();
        self.tasks.get_mut().spawn(async move { (task_name, running.await) });
        self.handles.insert(name, ProcessHandle { spec, desired, pid });
    }
}

/// The startup mode of a member without data. A member that already has a node ID ignores the mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StartMode {
    Bootstrap,
    Join,
}

pub(crate) fn orchestrator_name(member: u16) -> String {
    format!("orchestrator-{member}")
}

fn storage_url(layout: &Layout) -> String {
    layout.storage_url().expect("`prepare` validated the path")
}

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Waits until every address reports that it is ready.
async fn wait_ready(addresses: Vec<String>) {
    for address in addresses {
        while !member_status(&address).await.is_ok_and(|status| status.ready) {
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Waits until every member is a ready voter, or until a majority of members have been ready voters for the duration
/// `straggler_timeout`. Returns the numbers, counting from 1, of the members that are not ready voters.
async fn wait_members(addresses: Vec<String>, straggler_timeout: Option<Duration>) -> Vec<u16> {
    let mut last_without_quorum = Instant::now();
    loop {
        let missing = missing_members(&addresses).await;
        if missing.len() * 2 >= addresses.len() {
            last_without_quorum = Instant::now();
        }
        if missing.is_empty()
            || straggler_timeout.is_some_and(|straggler_timeout| last_without_quorum.elapsed() >= straggler_timeout)
        {
            return missing;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the members that are not ready or that the leader does not list as voters, counting from 1.
async fn missing_members(addresses: &[String]) -> Vec<u16> {
    let responses = futures::future::join_all(addresses.iter().map(|address| member_status(address))).await;
    let leader = newest_leader(responses.iter().flatten());
    let votes = |address: &String| {
        leader.is_some_and(|leader| leader.members.iter().any(|member| member.voter && member.address == *address))
    };
    let is_missing = |(_, (address, response)): &(u16, (&String, &Result<v1::StatusResponse>))| {
        !votes(address) || !response.as_ref().is_ok_and(|status| status.ready)
    };
    (1..).zip(addresses.iter().zip(&responses)).filter(is_missing).map(|(member, _)| member).collect()
}

/// Waits until a worker has a session with the leader.
async fn wait_worker(addresses: Vec<String>) {
    while leader_status(&addresses).await.is_none_or(|status| status.sessions == 0) {
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the leader's status, or `None` if there is no leader.
pub(crate) async fn leader_status(addresses: &[String]) -> Option<v1::StatusResponse> {
    let responses = futures::future::join_all(addresses.iter().map(|address| member_status(address))).await;
    newest_leader(responses.iter().flatten()).cloned()
}

/// Returns the leader with the highest term. Just after a failover, the old leader may still report itself as leader.
fn newest_leader<'a>(responses: impl Iterator<Item = &'a v1::StatusResponse>) -> Option<&'a v1::StatusResponse> {
    let leads = |status: &&v1::StatusResponse| status.node_id != 0 && status.leader_id == status.node_id;
    responses.filter(leads).max_by_key(|status| status.term)
}

/// Waits until a member other than `killed` is the leader. Returns its number, counting from 1, and the elapsed time.
pub(crate) async fn wait_other_leader(addresses: &[String], killed: u16, timeout: Duration) -> Result<(u16, Duration)> {
    let started = Instant::now();
    let others: Vec<_> =
        (1_u16..).zip(addresses).filter(|(member, _)| *member != killed).map(|(_, address)| address.clone()).collect();
    while started.elapsed() < timeout {
        if let Some(status) = leader_status(&others).await
            && let Some(index) = addresses.iter().position(|address| *address == status.leader_address)
        {
            return Ok((u16::try_from(index + 1).context("too many members")?, started.elapsed()));
        }
        sleep(Duration::from_millis(20)).await;
    }
    bail!("no new leader was elected within {} s", timeout.as_secs())
}

/// Returns a local member's status. Needs no certificate, because local clusters authenticate by Unix user.
pub(crate) async fn member_status(address: &str) -> Result<v1::StatusResponse> {
    Ok(client::member_status(&Dialer::default(), address).await?)
}
