"""Runs `dragnet` for the tests."""

import json
import subprocess
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[3]


def dataset(*arguments):
    """Runs `dragnet dataset` and returns the JSON objects that it prints."""
    command = ["dragnet", "--json", "dataset", *map(str, arguments)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr + done.stdout
    return [json.loads(line) for line in done.stdout.splitlines()]


def single_machine_digest(rows, directory, *arguments):
    """Returns the content digest of an ordinary build from unpartitioned Parquet."""
    rows.write.parquet(str(directory / "plain"))
    [built] = dataset("build", "--from", directory / "plain", "--to", f"file://{directory}/single", *arguments)
    return built["content_digest"]


def locations(directory):
    """Returns the `source` and `to` arguments for a build in `directory`."""
    return {"source": str(directory / "source"), "to": f"file://{directory}/facts"}
