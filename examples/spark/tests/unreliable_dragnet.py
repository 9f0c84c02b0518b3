#!/usr/bin/env python3
"""Runs `dragnet` with faults, in place of the real program in a Spark task.

For each shard, attempt 1 kills the builder once it has started to sort. Attempt 2 runs two builders at once, as
speculative execution does. Both attempts then kill their task, so that Spark retries it. Attempt 3 has no fault.
Each attempt leaves a directory in `--temp-dir`.
"""

import os
import signal
import subprocess
import sys
from pathlib import Path

arguments = sys.argv[1:]
options = dict(argument.split("=", 1) for argument in arguments if "=" in argument)
if "--part" not in options:
    os.execvp("dragnet", ["dragnet", *arguments])

task = os.getppid()
shard_dir = Path(options["--temp-dir"], options["--part"])
shard_dir.mkdir(parents=True, exist_ok=True)
attempt = len(list(shard_dir.iterdir())) + 1
temp_dir = shard_dir / str(attempt)
temp_dir.mkdir()
command = ["dragnet", *(f"--temp-dir={temp_dir}" if it.startswith("--temp-dir=") else it for it in arguments)]

if attempt == 1:
    builder = subprocess.Popen(command)
    while builder.poll() is None and not any(temp_dir.iterdir()):
        os.sched_yield()
    builder.kill()
    if builder.wait() == -signal.SIGKILL:
        (temp_dir / "killed").touch()
elif attempt == 2:
    builders = [subprocess.Popen(command) for _ in range(2)]
    if [builder.wait() for builder in builders] == [0, 0]:
        (temp_dir / "both-succeeded").touch()
else:
    os.execvp("dragnet", command)
os.kill(task, signal.SIGKILL)
