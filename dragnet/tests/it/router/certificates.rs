//! Tests that callers have the same rights through a router as on a cell, on a site that requires certificates.

use std::{fs, ops::Deref, time::SystemTime};

use auth::{
    authority::Authority,
    credentials::Credentials,
    identity::{Identity, Role},
};
use protocol::{
    CALLER_METADATA,
    dialer::Dialer,
    v1::{self, scan_client::ScanClient},
};
use tempfile::TempDir;
use testkit::{Process, free_ports};
use tonic::{Code, Request};
use types::Tenant;

use super::RULE;
use crate::{
    cluster::{dragnet, eventually, stderr},
    runner::Cli,
};

/// A router, a controller, and two cells without workers.
pub(crate) struct SecuredSite {
    processes: Vec<Process>,
    pub(crate) dir: TempDir,
    pub(crate) router: String,
    cli: Cli,
}

impl Deref for SecuredSite {
    type Target = Cli;

    fn deref(&self) -> &Cli {
        &self.cli
    }
}

impl SecuredSite {
    pub(crate) fn start() -> Self {
        let port = free_ports(3);
        let [router, a, b] = [0, 1, 2].map(|offset| format!("127.0.0.1:{}", port + offset));
        let dir = tempfile::tempdir().unwrap();
        let cli = Cli::new(&router, dir.path());
        let mut site = Self { dir, cli, router: router.clone(), processes: Vec::new() };
        let root = site.dir.path().to_owned();
        site.ok("identity ca ca");
        for subject in ["member node", "router front", "admin boss", "worker scanner"] {
            site.issue(subject, subject.split(' ').nth(1).unwrap());
        }
        site.issue("admin ada --tenant red", "ada");
        site.issue("viewer vera --tenant green", "vera");
        for (cell, address) in [("a", &a), ("b", &b)] {
            site.issue("router front", &format!("routers/{cell}"));
            site.issue("admin control", &format!("controllers/{cell}"));
            let storage = format!("file://{}/objects-{cell}", root.display());
            site.spawn(&format!(
                "orchestrator --dir {cell} --listen {address} --storage {storage} --bootstrap --access strict \
                 --identity node"
            ));
        }
        fs::create_dir(root.join("site")).unwrap();
        let file = format!("storage: site\ncells:\n  a: {{addresses: [\"{a}\"]}}\n  b: {{addresses: [\"{b}\"]}}\n");
        fs::write(root.join("site.yaml"), file).unwrap();
        fs::write(root.join("words.yar"), RULE).unwrap();
        site.spawn("site control --site site.yaml --cell-identities controllers");
        site.spawn(&format!(
            "router --site site.yaml --listen {router} --access strict --identity front --cell-identities routers"
        ));
        eventually("a tenant can be placed", || site.run("tenant pin blue b --identity boss").status.success());
        site
    }

    pub(crate) fn issue(&self, subject: &str, dir: &str) {
        self.ok(&format!("identity issue {subject} --ca ca --out {dir}"));
    }

    pub(crate) fn spawn(&mut self, line: &str) {
        let mut command = dragnet(&line.split_whitespace().collect::<Vec<_>>());
        self.processes.push(Process::spawn(command.current_dir(self.dir.path())));
    }

    /// Lists the rulesets of the tenant `named`, optionally claiming to be `caller`. Returns their tenants.
    fn list_rulesets(&self, identity: &str, named: &str, caller: Option<&str>) -> Result<Vec<String>, Code> {
        let mut request = Request::new(v1::ListRulesetsRequest { tenant: named.to_owned(), ..Default::default() });
        if let Some(caller) = caller {
            request.metadata_mut().insert(CALLER_METADATA, caller.parse().unwrap());
        }
        let dialer = Dialer::mtls(Credentials::read(&self.dir.path().join(identity)).unwrap());
        let call = async { ScanClient::new(dialer.channel(&self.router).unwrap()).list_rulesets(request).await };
        let response = tokio::runtime::Runtime::new().unwrap().block_on(call).map_err(|status| status.code())?;
        Ok(response.into_inner().rulesets.into_iter().map(|ruleset| ruleset.key.unwrap().tenant).collect())
    }

    fn client(&self, identity: &str) -> client::Cluster {
        let dialer = Dialer::mtls(Credentials::read(&self.dir.path().join(identity)).unwrap());
        client::Cluster::new(vec![self.router.clone()], Tenant::default()).with_dialer(dialer)
    }

    /// Returns the owner of a token, as a web server with this identity would find it.
    fn token_owner(&self, identity: &str, token: &str) -> Result<Option<String>, client::ErrorKind> {
        wait(self.client(identity).look_up_token(&token.parse().unwrap())).map(|token| token.map(|token| token.owner))
    }
}

fn wait<T>(call: impl Future<Output = client::Result<T>>) -> Result<T, client::ErrorKind> {
    tokio::runtime::Runtime::new().unwrap().block_on(call).map_err(|error| error.kind())
}

#[test]
fn callers_have_exactly_their_own_rights() {
    let site = SecuredSite::start();
    site.ok("rules push words.yar --identity boss --tenant blue");
    site.ok("rules push words.yar --identity ada");
    site.ok("status --identity ada");
    assert_eq!(site.list_rulesets("boss", "", None).unwrap(), ["blue", "red"]);
    assert_eq!(site.list_rulesets("ada", "", None).unwrap(), ["red"]);
    assert_eq!(site.list_rulesets("ada", "blue", None), Err(Code::PermissionDenied));
    assert_eq!(site.list_rulesets("ada", "blue", Some("anyone")), Err(Code::PermissionDenied));
    assert!(!site.ok("tenant list --identity ada").contains("blue"));

    let token = site.ok("token create export --identity boss --tenant red");
    assert_eq!(site.token_owner("front", token.trim()), Ok(Some("boss".to_owned())));
    assert_eq!(site.token_owner("front", &token.trim().replace("_red_", "_pink_")), Ok(None));
    assert_eq!(site.token_owner("boss", token.trim()), Err(client::ErrorKind::PermissionDenied));

    site.fails("rules list", "certificate");
    site.fails("status --identity scanner", "must connect to a cell");
    site.fails("tenant move red --to b --identity ada", "affects all tenants");
    site.fails("rules push words.yar --identity vera", "requires the role");
    site.fails("approval add s3://samples --identity ada --tenant pink", "tenant red");
    let tenants = site.ok("tenant list --identity boss");
    assert!(!tenants.contains("green") && !tenants.contains("pink"), "denied writes created a tenant: {tenants}");

    eventually("the cell has recorded the denials", || {
        let audit = site.ok("audit --identity ada --json");
        let has = |call, text| audit.lines().any(|line| line.contains(call) && line.contains(text));
        assert!(has("Scan/PutRuleset", "/admin/ada via spiffe://"), "{audit}");
        has("Scan/ListRulesets", "cannot access tenant blue") && has("Site/MoveTenant", "affects all tenants")
    });
    web_servers_record_only_within_their_scope(&site);
    removed_admin_can_change_nothing(&site);
}

fn web_servers_record_only_within_their_scope(site: &SecuredSite) {
    // The CLI does not issue a router's certificate for one tenant, but another CA can.
    let (authority, now) =
        (Authority::open(&site.dir.path().join("ca")).unwrap(), SystemTime::now().try_into().unwrap());
    let (domain, name) = (authority.domain().clone(), "limited".parse().unwrap());
    let identity = Identity { domain, tenant: Some("red".parse().unwrap()), role: Role::Router, name };
    authority.issue(&identity, now, "1h".parse().unwrap()).unwrap().write(&site.dir.path().join("limited")).unwrap();

    let record = |identity: &str, tenant: &str| {
        let (caller, call) = ("anonymous".to_owned(), "Web/Login".to_owned());
        let refusal = v1::WebRefusal { caller, call, about: identity.to_owned(), reason: "no".to_owned(), count: 1 };
        wait(site.client(identity).record_refusals(tenant.parse::<Tenant>().ok().as_ref(), vec![refusal]))
    };
    let denied = Err(client::ErrorKind::PermissionDenied);
    assert_eq!([record("limited", "blue"), record("boss", "blue")], [denied; 2]);
    assert_eq!([record("front", ""), record("front", "blue")], [Ok(()); 2]);
    site.issue("admin bea --tenant blue", "bea");
    let about = eventually("the refusal is recorded", || {
        let audit = site.ok("audit --identity bea --json");
        let mut records = audit.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
        records.find(|record| record["call"] == "Web/Login").map(|mut record| record["about"].take())
    });
    assert_eq!(about, "front");

    let login = v1::StartLoginRequest { name: "ada".to_owned(), ..Default::default() };
    assert_eq!(wait(site.client("limited").start_login(login)).map(drop), denied);
}

/// The router answers these calls itself, so it has to ask the cells about the user.
fn removed_admin_can_change_nothing(site: &SecuredSite) {
    site.issue("admin mia", "mia");
    site.ok("tenant list --identity mia");
    site.ok("user remove mia --force --identity boss");
    for command in ["tenant list", "tenant pin pink a", "rules push words.yar --tenant pink", "status"] {
        site.fails(&format!("{command} --identity mia"), "user mia was removed");
    }
    assert!(!site.ok("tenant list --identity boss").contains("pink"));
}

#[test]
fn misconfigured_router_grants_nothing_and_loses_nothing() {
    let mut site = SecuredSite::start();
    let port = free_ports(2);
    site.spawn(&format!("router --site site.yaml --listen 127.0.0.1:{port} --cell-identities routers"));
    for command in ["tenant pin pink a", "tenant list", "approval add s3://samples --tenant pink"] {
        let line = format!("{command} --cluster 127.0.0.1:{port}");
        eventually("the open router refuses", || {
            let output = site.run(&line);
            assert!(!output.status.success(), "{line}");
            stderr(&output).contains("stronger authentication")
        });
    }
    assert!(!site.ok("tenant list --identity boss").contains("pink"));

    // Swap the cells' names in the site file. If the router trusted the file, it would ask the wrong cell, which would
    // report the tenant as empty.
    let file = fs::read_to_string(site.dir.path().join("site.yaml")).unwrap();
    let swapped = file.replace(" a:", " x:").replace(" b:", " a:").replace(" x:", " b:");
    fs::write(site.dir.path().join("swapped.yaml"), swapped).unwrap();
    site.router = format!("127.0.0.1:{}", port + 1);
    site.spawn(&format!(
        "router --site swapped.yaml --listen {} --access strict --identity front --cell-identities routers",
        site.router
    ));
    eventually("the router has started", || std::net::TcpStream::connect(&site.router).is_ok());
    assert_eq!(site.list_rulesets("boss", "blue", None), Err(Code::Unavailable));
}
