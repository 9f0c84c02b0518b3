//! A test site whose programs are started one by one, so that a test can kill and restart any of them.

use std::{collections::BTreeMap, fmt::Write as _, fs, ops::Deref, path::PathBuf, process::Output};

use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;
use testkit::{Process, Wait, free_address, free_ports};

use crate::{
    cluster::{dragnet, stdout},
    runner::Cli,
};

pub(super) struct Site {
    programs: BTreeMap<String, Program>,
    /// The addresses of each cell's members.
    cells: BTreeMap<&'static str, Vec<String>>,
    router: String,
    /// Runs commands through the router.
    cli: Cli,
    dir: TempDir,
}

struct Program {
    args: Vec<String>,
    child: Option<Process>,
}

impl Deref for Site {
    type Target = Cli;

    fn deref(&self) -> &Cli {
        &self.cli
    }
}

impl Site {
    /// Starts the cells `a` and `b`. `settings` holds extra lines for the site file, and `b_settings` holds extra
    /// fields for cell `b`.
    pub(super) fn start(members: u16, settings: &str, b_settings: &str) -> Self {
        let (dir, router) = (tempfile::tempdir().unwrap(), free_address());
        let cli = Cli::new(&router, dir.path());
        let mut site = Self { programs: BTreeMap::new(), cells: BTreeMap::new(), router, cli, dir };
        fs::create_dir(site.path("site")).unwrap();
        let mut file = format!("storage: file://{}\n{settings}\ncells:\n", site.path("site").display());
        for (cell, settings) in [("a", ""), ("b", b_settings)] {
            site.start_cell(cell, members);
            writeln!(file, "  {cell}: {{addresses: {:?}, {settings}}}", site.cells[cell]).unwrap();
        }
        fs::write(site.path("site.yaml"), file).unwrap();
        site.await_voters();
        for name in ["controller-1", "controller-2"] {
            site.add(name, &["site", "control", "--site", "site.yaml"]);
        }
        site.add("router", &["router", "--site", "site.yaml", "--listen", &site.router.clone()]);
        site
    }

    fn start_cell(&mut self, cell: &'static str, members: u16) {
        let port = free_ports(members);
        let addresses: Vec<_> = (port..port + members).map(|port| format!("127.0.0.1:{port}")).collect();
        let (all, storage) = (addresses.join(","), format!("file://{}", self.path(cell).display()));
        for address in &addresses {
            let name = format!("member-{address}");
            let start: &[&str] = if *address == addresses[0] { &["--bootstrap"] } else { &["--join", &all] };
            let args = ["orchestrator", "--dir", &name, "--listen", address, "--storage", &storage];
            self.add(&name, &[&args, start, &["--check-interval", "1s"]].concat());
        }
        let name = format!("worker-{cell}");
        self.add(&name, &["scan-worker", "--orchestrators", &all, "--scanners", "1", "--name", &name]);
        self.cells.insert(cell, addresses);
    }

    fn add(&mut self, name: &str, args: &[&str]) {
        let args = args.iter().map(|arg| (*arg).to_owned()).collect();
        self.programs.insert(name.to_owned(), Program { args, child: None });
        self.start_stopped();
    }

    fn start_stopped(&mut self) {
        for program in self.programs.values_mut().filter(|program| program.child.is_none()) {
            program.child = Some(Process::spawn(dragnet(&[]).args(&program.args).current_dir(self.dir.path())));
        }
    }

    /// Kills a program with SIGKILL.
    pub(super) fn kill(&mut self, name: &str) {
        let mut child = self.programs.get_mut(name).unwrap().child.take().unwrap();
        assert_eq!(child.try_wait(), None, "{name} had already exited");
        child.kill();
    }

    /// Returns the name of the program that leads a cell.
    pub(super) fn leader(&self, cell: &str) -> String {
        self.wait_for("the cell has a leader", || {
            let status = self.status(cell)?;
            let address = status["leader_address"].as_str().filter(|address| !address.is_empty())?;
            Some(format!("member-{address}"))
        })
    }

    /// Restarts the killed programs, and waits until every member is back.
    pub(super) fn restart_killed(&mut self) {
        self.start_stopped();
        self.await_voters();
    }

    /// Backs up a cell, and returns the URL of its backups.
    pub(super) fn back_up(&self, cell: &str) -> String {
        let dir = self.path(&format!("backups-{cell}"));
        fs::create_dir(&dir).unwrap();
        let url = format!("file://{}", dir.display());
        assert!(self.run_in(cell, &["cluster", "backup", "--to", &url]).status.success());
        url
    }

    /// Replaces the only member of a cell with one that is restored from the backups at `url`.
    pub(super) fn restore(&mut self, cell: &str, url: &str) {
        let name = format!("member-{}", self.cells[cell][0]);
        self.kill(&name);
        fs::remove_dir_all(self.path(&name)).unwrap();
        let args = &mut self.programs.get_mut(&name).unwrap().args;
        args.retain(|arg| arg != "--bootstrap");
        args.extend(["--restore".to_owned(), url.to_owned()]);
        self.restart_killed();
    }

    /// Sends a signal to a program.
    pub(super) fn signal(&self, name: &str, signal: Signal) {
        self.programs[name].child.as_ref().unwrap().signal(signal);
    }

    fn await_voters(&self) {
        for (cell, members) in &self.cells {
            let is_complete = |status: &Value| status["reachable_voters"] == members.len();
            self.wait_for("all members are voters", || self.status(cell).filter(is_complete));
        }
    }

    fn status(&self, cell: &str) -> Option<Value> {
        let output = self.run_in(cell, &["status", "--json"]);
        let first: Value = serde_json::from_str(stdout(&output).lines().next()?).ok()?;
        Some(first["cluster"].clone())
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Runs a command directly against a cell.
    pub(super) fn run_in(&self, cell: &str, args: &[&str]) -> Output {
        Cli::new(&self.cells[cell].join(","), self.dir.path()).run(args)
    }

    /// Creates a tenant in a cell, without a pin.
    pub(super) fn place(&self, tenant: &str, cell: &str) {
        self.wait_for("the site is ready", || {
            self.run(&["tenant", "pin", tenant, cell]).status.success().then_some(())
        });
        self.objects(&["tenant", "unpin", tenant]);
    }

    /// Returns a tenant's row of `dragnet tenant list`.
    pub(super) fn tenant(&self, name: &str) -> Value {
        let mut rows = self.objects(&["tenant", "list"]).into_iter().map(|object| object["tenant"].clone());
        rows.find(|row| row["name"] == name).unwrap()
    }

    /// Waits until `condition` returns a value.
    pub(super) fn wait_for<T>(&self, description: &str, condition: impl FnMut() -> Option<T>) -> T {
        let value = Wait::DEFAULT.until(description, condition);
        value.unwrap_or_else(|message| panic!("{message}: {:?}", self.run(&["tenant", "list"])))
    }
}
