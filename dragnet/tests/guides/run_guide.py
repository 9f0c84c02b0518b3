"""Runs the commands of a guide, and compares their output with what the guide shows.

CONTRIBUTING.md describes the format. `tests/it/guides.rs` calls this for each guide.
"""

import argparse
import re
import signal
import sys
import tempfile
import time
from pathlib import Path

from machine import TIMEOUT_S, Machine
from output import USER, compare, with_real_ids
from page import GuideError, Step, parse, with_output

CLUSTER_IS_READY = ["...", "Ctrl-C stops it...", "..."]
POLL_S = 0.2


class Runner:
    """Runs steps, and collects the output that differs from the guide."""

    def __init__(self, machine: Machine, timeout_s: float, *, verbose: bool) -> None:
        self.machine = machine
        self.timeout_s = timeout_s
        self.verbose = verbose
        self.ids: dict[str, str] = {}
        self.differences: list[tuple[Step, str]] = []

    def run(self, step: Step) -> None:
        if "stop" in step.options:
            self.machine.stop()
        elif "cluster" in step.options:
            output, is_ready = self.start(step, f"dragnet up {step.options['cluster']}", CLUSTER_IS_READY, TIMEOUT_S)
            if not is_ready:
                raise GuideError(f"line {step.line}: the cluster did not start:\n{output}")
        elif "file" in step.options:
            path = step.options["file"]
            self.execute(step, f"mkdir -p \"$(dirname {path})\"; cat > {path} <<'END OF FILE'\n{step.text}END OF FILE")
        else:
            command = with_real_ids(step.text, self.ids)
            if "background" in step.options:
                output, is_same = self.start(step, command, [*(step.shown or []), "..."], self.timeout_s)
            else:
                output, is_same = self.execute(step, command)
            if self.verbose:
                print(f"$ {step.text.strip()}\n{output}", flush=True)
            if not is_same:
                self.differences.append((step, output))

    def start(self, step: Step, command: str, shown: list[str], timeout_s: float) -> tuple[str, bool]:
        """Starts a server, and waits until it has printed `shown`."""
        job = self.machine.start(command, background=True)
        deadline = time.monotonic() + timeout_s
        while True:
            has_exited = job.process.poll() is not None
            output = self.machine.to_shown(job.output())
            is_same = self.matches(step, shown, output)
            if has_exited:
                raise GuideError(f"line {step.line}: the background command exited:\n{output}")
            if is_same or time.monotonic() > deadline:
                return output, is_same
            time.sleep(POLL_S)

    def execute(self, step: Step, command: str) -> tuple[str, bool]:
        """Runs a command to its end. With `retry`, repeats it until it succeeds with the output that is shown."""
        deadline = time.monotonic() + (self.timeout_s if "retry" in step.options else 0)
        while True:
            job = self.machine.start(command, answer=step.options.get("answer"))
            code = job.wait()
            output = self.machine.to_shown(job.output())
            is_same = step.shown is None or self.matches(step, step.shown, output)
            if (is_same and code in step.exit_codes) or time.monotonic() >= deadline:
                break
            time.sleep(POLL_S)
        if code not in step.exit_codes:
            outcome = "timed out" if code is None else f"exited with {code}"
            raise GuideError(f"line {step.line}: `{step.text.strip()}` {outcome}:\n{output}")
        return output, is_same

    def matches(self, step: Step, shown: list[str], output: str) -> bool:
        ids = compare(shown, output, unordered="unordered" in step.options)
        self.ids |= ids or {}
        return ids is not None


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("page", type=Path)
    parser.add_argument("--program", type=Path, required=True, help="the dragnet program")
    parser.add_argument("--port", type=int, default=17601, help="the first of 64 free ports (default: %(default)s)")
    parser.add_argument("--print", action="store_true", help="print the whole output of each command")
    parser.add_argument("--update", action="store_true", help="write the output that differs into the page")
    return parser.parse_args()


def main() -> int:
    args = parse_arguments()
    # Stop the guide's servers when the test runner ends this process.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    page = args.page.read_text()
    steps = parse(page)
    if not steps:
        raise GuideError("the guide runs no command")

    errors = []
    with tempfile.TemporaryDirectory() as root:
        commands = "\n".join(step.text for step in steps)
        machine = Machine(Path(root).resolve(), args.program.resolve(), args.port, commands)
        # A writer expects differences, and should not wait long for each one.
        runner = Runner(machine, 15 if args.update or args.print else TIMEOUT_S, verbose=args.print)
        try:
            for step in steps:
                runner.run(step)
        except GuideError as error:
            errors.append(str(error))
        finally:
            machine.stop()

    if args.update:
        outputs = [(step, re.sub(USER, "you", output)) for step, output in runner.differences]
        args.page.write_text(with_output(page, outputs))
        print(f"updated the output of {len(outputs)} commands")
    else:
        for step, output in runner.differences:
            shown = "\n".join(step.shown or [])
            print(f"{args.page}:{step.line}: $ {step.text}\n--- the guide shows\n{shown}\n--- it printed\n{output}")
        if runner.differences:
            errors.append("the output differs; run_guide.py --update accepts it")
    if errors:
        raise GuideError("\n".join(errors))
    return 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except GuideError as error:
        sys.exit(f"error: {error}")
