"""The machine that a guide's reader has: a shell with its own home directory, `/srv` and ports."""

import contextlib
import os
import pty
import re
import select
import shlex
import signal
import subprocess
import time
from pathlib import Path

from page import GuideError

REPOSITORY = Path(__file__).resolve().parents[3]
TIMEOUT_S = 120

# The default ports, as offsets from `dragnet up --port`. A guide's other ports get the offsets in SPARE_PORTS.
DEFAULT_PORTS = {7601: 0, 7602: 1, 7603: 2, 7621: 20, 7641: 40, 7680: 31, 7690: 30}
SPARE_PORTS = range(50, 64)

WRAPPER = """#!/bin/sh
case "$1 $* " in
    "up "*" --scanners "*) exec {program} "$@" --port {port} ;;
    "up "*) exec {program} "$@" --port {port} --scanners 1 ;;
esac
exec {program} "$@"
"""


class Job:
    """A running command. Both of its output streams go to one file, or to a terminal if it needs an answer."""

    def __init__(self, script: str, log: Path, env: dict[str, str], answer: str | None) -> None:
        self.log = log
        # A script's background jobs ignore SIGINT, and their children would inherit that.
        command = ["env", "--default-signal=INT", "bash", "-e", "-o", "pipefail", "-c", script]
        if answer is None:
            with log.open("wb") as file:
                self.process = subprocess.Popen(
                    command, env=env, stdin=subprocess.DEVNULL, stdout=file, stderr=file, start_new_session=True
                )
            return
        ours, theirs = pty.openpty()
        self.process = subprocess.Popen(
            command, env=env, stdin=theirs, stdout=theirs, stderr=theirs, start_new_session=True
        )
        os.close(theirs)
        log.write_bytes(converse(ours, answer))
        os.close(ours)

    def output(self) -> str:
        """Returns the output so far, as a terminal would show it."""
        text = re.sub(r"\x1b\[[\d;?]*[A-Za-z]", "", self.log.read_bytes().decode(errors="replace"))
        return "\n".join(line.rstrip("\r").rpartition("\r")[2] for line in text.split("\n"))

    def wait(self) -> int | None:
        """Returns the exit code, or `None` after a timeout."""
        try:
            return self.process.wait(TIMEOUT_S)
        except subprocess.TimeoutExpired:
            return None

    def stop(self) -> None:
        """Presses Ctrl-C, and then kills whatever is left of the command."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGINT)
            self.wait()
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()


def converse(terminal: int, answer: str) -> bytes:
    """Reads a terminal until it closes, and answers each `[y/N]` question."""
    output = b""
    deadline = time.monotonic() + TIMEOUT_S
    # Reading fails with EIO once the command has exited.
    with contextlib.suppress(OSError):
        while select.select([terminal], [], [], max(0, deadline - time.monotonic()))[0]:
            chunk = os.read(terminal, 4096)
            if not chunk:
                break
            output += chunk
            if output.lower().endswith(b"[y/n] "):
                os.write(terminal, answer.encode() + b"\n")
    return output


class Machine:
    """Translates a guide's paths and ports into those of the test, and back."""

    def __init__(self, root: Path, program: Path, port: int, commands: str) -> None:
        self.root = root
        self.jobs: list[Job] = []
        self.started = 0
        others = sorted({int(text) for text in re.findall(r"(?:127\.0\.0\.1|localhost):(\d{4,5})", commands)})
        others = [other for other in others if other not in DEFAULT_PORTS]
        if len(others) > len(SPARE_PORTS):
            raise GuideError(f"a guide can use at most {len(SPARE_PORTS)} ports of its own")
        offsets = DEFAULT_PORTS | dict(zip(others, SPARE_PORTS, strict=False))
        self.ports = {str(shown): str(port + offset) for shown, offset in offsets.items()}

        home = root / "home/you"
        for directory in [home, root / "srv", root / "bin"]:
            directory.mkdir(parents=True)
        wrapper = root / "bin/dragnet"
        wrapper.write_text(WRAPPER.format(program=shlex.quote(str(program)), port=port))
        wrapper.chmod(0o755)
        self.state = root / "state"
        self.state.write_text("cd\n")
        self.env = {
            "HOME": str(home),
            "PATH": f"{root}/bin:{os.environ['PATH']}",
            "LANG": "C.UTF-8",
            "USER": "you",
            "REPOSITORY": str(REPOSITORY),
            "DRAGNET_CLUSTER": f"127.0.0.1:{port}",
            "DRAGNET_DEFAULT_ORCHESTRATORS": "1",
        }

    def to_real(self, text: str) -> str:
        text = re.sub(r"(?<![\w.~])/(srv|home/you)\b", lambda path: f"{self.root}{path[0]}", text)
        return re.sub(r"\b\d{4,5}\b", lambda number: self.ports.get(number[0], number[0]), text)

    def to_shown(self, text: str) -> str:
        for shown, real in self.ports.items():
            text = re.sub(rf":{real}\b", f":{shown}", text)
        return text.replace(str(self.root), "")

    def start(self, command: str, *, background: bool = False, answer: str | None = None) -> Job:
        """Starts a command. Later commands inherit the variables and the directory of one in the foreground."""
        state = shlex.quote(str(self.state))
        script = f"source {state}\n"
        if background:
            # The shell then waits for the command after Ctrl-C.
            script += "trap : INT\n"
        else:
            script += f'set -a; save() {{ export -p; echo "cd ${{PWD@Q}}"; }}; trap "save > {state}" EXIT\n'
        self.started += 1
        job = Job(script + self.to_real(command), self.root / f"{self.started}.log", self.env, answer)
        self.jobs.append(job)
        return job

    def stop(self) -> None:
        """Stops the commands that still run, the newest first."""
        while self.jobs:
            job = self.jobs.pop()
            if job.process.poll() is None:
                job.stop()
