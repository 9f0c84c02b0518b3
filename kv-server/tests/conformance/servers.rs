//! Runs each client against kv-server, through the dark-read proxy, and against Redis, which confirms that the scenario
//! is valid.

use crate::kv_server::{Datasets, KvServer};
use crate::process::skip_without;
use crate::proxy::Proxy;
use crate::redis_server::Redis;
use crate::scenario::{Data, Scenario};

/// The password has no spaces, because fred sends `HELLO` as an unquoted inline command.
const PASSWORD: &str = "correct-horse";

/// The client's default protocol, and both explicit versions.
const PROTOCOLS: [Option<u8>; 3] = [None, Some(2), Some(3)];

/// Maximum number of attempts for a refused write. A client that gets READONLY may retry on other nodes, but must give
/// up.
const MAX_ATTEMPTS: u64 = 20;

/// Runs a client through every scenario in turn.
pub(crate) fn in_all_scenarios(client: impl Fn(&Scenario)) {
    let data = Data::new();
    let datasets = Datasets::new(&data);
    with_redis(&data, &datasets, &client);
    with_kv_server(&data, &datasets, &client);
}

fn with_redis(data: &Data, datasets: &Datasets, client: &impl Fn(&Scenario)) {
    let Some(redis) = Redis::with_data(data, Some(PASSWORD)) else { return skip_without("redis-server") };
    for resp in [Some(2), Some(3)] {
        client(&standalone(data, redis.port, resp, "READONLY"));
    }
    through_proxy(data, &redis, datasets, client);
    let Some(nodes) = Redis::cluster(data) else { return skip_without("redis-server") };
    client(&Scenario { cluster: true, ..data.scenario(&[nodes[0].port, nodes[1].port]) });
}

fn through_proxy(data: &Data, redis: &Redis, datasets: &Datasets, client: &impl Fn(&Scenario)) {
    let password_file = datasets.password_file(PASSWORD);
    let candidate = datasets.serve(&["--password-file", &password_file]);
    // At 50%, each server answers some keys of one MGET.
    for (resp, live) in [(2, 100), (3, 50)] {
        let proxy = Proxy::start(redis.port, candidate.port, &password_file, live);
        client(&standalone(data, proxy.port, Some(resp), "READONLY"));
        proxy.assert_no_differences();
    }
}

fn with_kv_server(data: &Data, datasets: &Datasets, client: &impl Fn(&Scenario)) {
    let password_file = datasets.password_file(PASSWORD);
    // NOPERM differs only in the error code, so one protocol is enough.
    for (mutation_error, refusal, protocols) in
        [("readonly", "READONLY", &PROTOCOLS[..]), ("noperm", "NOPERM", &PROTOCOLS[..1])]
    {
        let server = datasets.serve(&["--password-file", &password_file, "--mutation-error", mutation_error]);
        for &resp in protocols {
            let scenario = standalone(data, server.port, resp, refusal);
            counting_refusals(std::slice::from_ref(&server), &scenario, client);
        }
        let nodes = datasets.serve_as_cluster(&["--mutation-error", mutation_error]);
        for &resp in protocols {
            let scenario = data.scenario(&[nodes[0].port, nodes[1].port]);
            let scenario = Scenario { cluster: true, resp, refusal: Some(refusal), ..scenario };
            counting_refusals(&nodes, &scenario, client);
        }
    }
}

fn standalone(data: &Data, port: u16, resp: Option<u8>, refusal: &'static str) -> Scenario {
    Scenario {
        resp,
        password: Some(PASSWORD.to_owned()),
        refusal: Some(refusal),
        other_db: Some(data.other_db.clone()),
        ..data.scenario(&[port])
    }
}

/// Checks that the scenario's SET is refused, counted and not retried indefinitely.
fn counting_refusals(servers: &[KvServer], scenario: &Scenario, client: &impl Fn(&Scenario)) {
    let refused = || servers.iter().map(KvServer::refused).sum::<u64>();
    let before = refused();
    client(scenario);
    let attempts = refused() - before;
    assert!((1..=MAX_ATTEMPTS).contains(&attempts), "{scenario}: {attempts} refused mutations");
    assert!(attempts == 1 || scenario.refusal == Some("READONLY"), "{scenario}: {attempts} attempts after NOPERM");
}
