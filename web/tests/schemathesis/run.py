"""Tests the HTTP API of a real cluster against web/openapi.json, with requests that schemathesis generates.

`dragnet` and `schemathesis` must be on PATH. Arguments are passed to `schemathesis run`, such as `--seed 7`.

Generated requests must not make the cluster read other directories or contact other hosts. They are therefore sent as
an analyst, who can add corpora only in one approved temporary directory, and whose destinations and feeds are never
approved. An admin gets only operations that neither take nor approve a location.
"""

import hashlib
import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPResponse
from pathlib import Path
from urllib.parse import urlsplit

HERE = Path(__file__).resolve().parent
DOCUMENT = HERE.parent.parent / "openapi.json"
TIMEOUT_SECONDS = 300
# The operations that need more than an analyst's token, or that could revoke it.
ADMIN_OPERATIONS = (
    "^(list_(audit_records|tokens|users)|download_(file|query_matches)|get_file_(strings|bytes)|(create|revoke)_token)$"
)
# Keeps an `--include` argument from adding operations with a location to the admin's run.
NO_LOCATIONS = [f"--exclude-tag={tag}" for tag in ["alerts", "corpora", "feeds"]]

WEBSHELL = b'<?php eval($_POST["cmd"]); ?>'
RULE = 'rule php_eval : php { meta: severity = "high" strings: $a = "eval($_POST" condition: $a }'


@dataclass(frozen=True)
class Cluster:
    """A running `dragnet up`."""

    dir: Path
    url: str
    env: dict[str, str]

    def dragnet(self, *args: str | Path) -> str:
        """Runs a command that must succeed, and returns its output."""
        return subprocess.check_output(["dragnet", *args], env=self.env, text=True, timeout=TIMEOUT_SECONDS).strip()

    def send(self, method: str, path: str, body: object, headers: dict[str, str]) -> HTTPResponse:
        connection = HTTPConnection(urlsplit(self.url).netloc, timeout=TIMEOUT_SECONDS)
        connection.request(method, f"/api/v1{path}", json.dumps(body), {"Content-Type": "application/json", **headers})
        return connection.getresponse()


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


@contextmanager
def start_cluster(root: Path) -> Iterator[Cluster]:
    # Proxies, cloud credentials and the user's own cluster are left out.
    port = free_port()
    env = {"PATH": os.environ["PATH"], "HOME": str(root), "DRAGNET_CLUSTER": f"127.0.0.1:{port}"}
    command = ["dragnet", "up", "--json", "--dir", str(root / "data"), "--port", str(port), "--web-port", "0"]
    command += ["--orchestrators", "1", "--scanners", "1"]
    log = root / "up.log"
    with log.open("w") as output:
        unlimited = {**env, "DRAGNET_WEB_RATE_LIMIT": "100000"}
        up = subprocess.Popen(command, env=unlimited, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    try:
        yield Cluster(root, wait_for_url(up, log), env)
    finally:
        up.send_signal(signal.SIGINT)
        up.wait(TIMEOUT_SECONDS)


def wait_for_url(up: subprocess.Popen[bytes], log: Path) -> str:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while up.poll() is None and time.monotonic() < deadline:
        for line in log.read_text().splitlines(keepends=True):
            if '"ready":true' in line and line.endswith("\n"):
                return str(json.loads(line)["web"]).rstrip("/")
        time.sleep(0.05)
    sys.exit(f"the cluster did not start:\n{log.read_text()}")


def seed(cluster: Cluster) -> None:
    """Adds the corpus and the ruleset that the document's examples name. One file matches, and one is too large."""
    samples, rules = cluster.dir / "samples", cluster.dir / "webshells.yar"
    samples.mkdir()
    for name, content in {"shell.php": WEBSHELL, "index.php": b"<?php ?>", "large.bin": bytes(2000)}.items():
        (samples / name).write_bytes(content)
    rules.write_text(RULE)
    cluster.dragnet("corpus", "add", "samples", samples, "--max-file-size", "1KiB")
    uploads = cluster.dir / "data/uploads/default"
    uploads.mkdir(parents=True, exist_ok=True)
    cluster.dragnet("approval", "add", uploads)
    cluster.dragnet("rules", "push", rules, "--name", "webshells")
    cluster.dragnet("hunt", "watch", "--until-caught-up")


def analyst_headers(cluster: Cluster) -> dict[str, str]:
    """Creates an analyst's token, and checks that it cannot add a corpus outside the approved locations."""
    headers = {"Authorization": "Bearer " + cluster.dragnet("token", "create", "schemathesis", "--role", "analyst")}
    outside = cluster.dir / "unapproved"
    outside.mkdir()
    for url in [outside.as_uri(), (cluster.dir / "samples").as_uri() + "/../unapproved"]:
        with cluster.send("PUT", "/tenants/default/corpora/unapproved", {"url": url}, headers) as response:
            if response.status != 403:
                sys.exit(f"an analyst's corpus at {url} got status {response.status} instead of 403")
    return headers


def add_unapproved(cluster: Cluster, headers: dict[str, str]) -> None:
    """Adds the destination and the feed that the document's examples name, and checks that neither is contacted."""
    for path, settings, action in [
        ("/tenants/default/destinations/siem", {"format": "json"}, "test"),
        ("/tenants/default/feeds/community", {"kind": "url"}, "poll"),
    ]:
        with cluster.send("PUT", path, {**settings, "url": cluster.url}, headers) as response:
            if response.status != 201:
                sys.exit(f"PUT {path} got status {response.status} instead of 201")
        with cluster.send("POST", f"{path}/{action}", {}, headers) as response:
            if response.status != 409 or b"approve" not in response.read():
                sys.exit(f"POST {path}/{action} was not refused for lack of approval")


def admin_headers(cluster: Cluster) -> dict[str, str]:
    link = cluster.dragnet("web", "login", "--dir", cluster.dir / "data", "--tenant", "default")
    with cluster.send("POST", "/auth/link", {"token": urlsplit(link).fragment}, {}) as response:
        return {"Cookie": response.headers["Set-Cookie"].partition(";")[0], "X-Requested-With": "dragnet"}


def local_document(cluster: Cluster, scheme: str) -> Path:
    """Copies the OpenAPI document with one security scheme, so that no credentials are generated for the other."""
    document = json.loads(DOCUMENT.read_text())
    schemes = document["components"]["securitySchemes"]
    # The cookie's name depends on the server's URL.
    schemes["session"]["name"] = f"dragnet_session_{urlsplit(cluster.url).port}"
    document["components"]["securitySchemes"] = {scheme: schemes[scheme]}
    document["security"] = [{scheme: []}]
    path = cluster.dir / DOCUMENT.name
    path.write_text(json.dumps(document))
    return path


def run_schemathesis(cluster: Cluster, headers: dict[str, str], *options: str) -> bool:
    """Returns whether all checks passed."""
    document = local_document(cluster, "session" if "Cookie" in headers else "token")
    command = ["schemathesis", "--config-file", str(HERE / "schemathesis.toml"), "run", str(document)]
    command += ["--url", f"{cluster.url}/api/v1", "--checks", "all", *options, *sys.argv[1:]]
    command += [f"--header={name}: {value}" for name, value in headers.items()]
    env = {**cluster.env, "MATCHED_SHA256": hashlib.sha256(WEBSHELL).hexdigest()}
    return subprocess.run(command, cwd=cluster.dir, env=env, timeout=TIMEOUT_SECONDS, check=False).returncode == 0


def main() -> int:
    with tempfile.TemporaryDirectory() as root, start_cluster(Path(root).resolve()) as cluster:
        seed(cluster)
        # The admin's run comes first, because the analyst's changes the rules and so removes the finding.
        admin = admin_headers(cluster)
        results = [run_schemathesis(cluster, admin, "--include-operation-id-regex", ADMIN_OPERATIONS, *NO_LOCATIONS)]
        analyst = analyst_headers(cluster)
        add_unapproved(cluster, analyst)
        results.append(run_schemathesis(cluster, analyst, "--exclude-operation-id-regex", ADMIN_OPERATIONS))
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
