"""Runs the code blocks of the Spark guide in order, with a temporary directory and a free port."""

import os
import re
import shlex
import socket
import subprocess
import time
from contextlib import ExitStack

import yaml
from support import REPOSITORY, dataset

GUIDE = REPOSITORY / "docs/key-value/spark.md"
TIMEOUT_SECONDS = 60


def test_guide(spark, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    text = GUIDE.read_text(encoding="utf-8").replace("6380", str(port)).replace("/tmp/spark-guide", str(tmp_path))
    blocks = re.findall(r"^```(\w+)\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)
    assert {language for language, _ in blocks} == {"sh", "python", "text", "yaml"}
    # Without an index, `pip install` succeeds only if the guide names the version under test.
    environment = os.environ | {"PIP_NO_INDEX": "1", "DRAGNET_KV_ADMIN_LISTEN": "127.0.0.1:0"}
    variables = {}
    with ExitStack() as servers:
        for (language, code), (next_language, next_code) in zip(blocks, [*blocks[1:], ("", "")], strict=True):
            if language == "python":
                exec(code, variables)
            elif language == "yaml":
                build_as_the_operator_would(yaml.safe_load(code)["spec"], tmp_path)
            elif code.startswith("dragnet kv-server"):
                server = servers.enter_context(subprocess.Popen(shlex.split(code), env=environment))
                servers.callback(server.kill)
            elif language == "sh":
                run_shell(code, environment, next_code if next_language == "text" else None)
    assert variables["spark"] is spark


def run_shell(code, environment, expected_output):
    """Runs a block. One with documented output is repeated until it matches, since a server takes time to switch."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while True:
        command = ["bash", "-euo", "pipefail", "-c", code]
        done = subprocess.run(
            command, cwd=REPOSITORY, env=environment, capture_output=True, text=True, timeout=TIMEOUT_SECONDS
        )
        if done.returncode == 0 and expected_output in (None, done.stdout):
            return
        assert expected_output is not None, done
        assert time.monotonic() < deadline, (done, expected_output)
        time.sleep(0.1)


def build_as_the_operator_would(spec, directory):
    """Checks a BatchDataset's fields against the CRD, and its settings against the source that the guide wrote."""
    [crd] = (REPOSITORY / "crds").glob("*batchdataset*")
    schema = yaml.safe_load(crd.read_text(encoding="utf-8"))["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    source = spec["source"]
    assert source["partitioned"]
    [built] = dataset(
        *("build", "--partitioned", "--from", directory / source["storage"]["url"].rsplit("/", 1)[1]),
        *(f"--format={source['format']}", f"--key={source['key']}", "--value-json", f"--shards={spec['shards']}"),
        f"--to=file://{directory}/from-operator",
    )
    assert built["keys"] == 1000
    assert_fields(spec, schema["properties"]["spec"])


def assert_fields(value, schema):
    if isinstance(value, dict):
        assert set(schema.get("required", [])) <= set(value) <= set(schema["properties"])
        for name, field in value.items():
            assert_fields(field, schema["properties"][name])
