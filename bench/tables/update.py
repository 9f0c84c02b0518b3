#!/usr/bin/env python3
"""Runs `bench scan`, and writes its results to the marked tables of docs/benchmarks.md.

The options of this script come before BENCH. All arguments after it go to `bench scan`.
"""

import argparse
import os
import platform
import subprocess
import sys
from pathlib import Path

# The repository does not ignore `__pycache__`.
sys.dont_write_bytecode = True

from render import PageError, rewrite  # noqa: E402
from report import ReportError, TableName, load  # noqa: E402

PAGE = Path(__file__).resolve().parents[2] / "docs/benchmarks.md"
# `bench` writes its report relative to the working directory.
REPORT = Path("target/bench/scan.json")
PARTS = "hunts,whole-command,archives"

# The flags of /proc/cpuinfo that select Dragnet's code for the prefilter and for hashing, on x86-64 and AArch64.
VECTOR_FLAGS = {"avx2": "AVX2", "avx512f": "AVX-512", "asimd": "NEON"}
SHA_FLAGS = {"sha_ni", "sha2"}


def main(argv: list[str]) -> int:
    """Runs the command, and returns its exit code."""
    args = parse_arguments(argv)
    try:
        page = args.page.read_text(encoding="utf-8")
        machine = args.machine or describe_machine(Path("/proc/cpuinfo").read_text(), cores(args.arguments))
        if args.bench:
            subprocess.run(bench_command(args.bench, args.arguments), check=True)
            # The page may have been edited during the run.
            page = args.page.read_text(encoding="utf-8")
        report = load(args.report or REPORT)
        page, written = rewrite(page, report, f"Seconds on {machine}; {args.setup}.")
        args.page.write_text(page, encoding="utf-8")
    except (OSError, subprocess.CalledProcessError, ReportError, PageError) as error:
        print(f"error: {error}", file=sys.stderr)
        return 1

    for reason in report.skipped:
        print(reason)
    for name in TableName:
        print(f"{name}: {'written' if name in written else 'unchanged, because the run has no comparison for it'}")
        if any(line.findings_differ for line in report.tables.get(name, {}).values()):
            print(f"warning: {name}: the programs' findings differed", file=sys.stderr)
    return 0


def parse_arguments(argv: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--report", type=Path, metavar="FILE", help="render this report instead of running BENCH")
    parser.add_argument("--page", type=Path, default=PAGE, metavar="FILE", help="default: docs/benchmarks.md")
    parser.add_argument("--machine", metavar="TEXT", help="the machine, for the captions (default: this one)")
    parser.add_argument(
        "--setup",
        default="release build",
        metavar="TEXT",
        help="the builds and rules, for the captions (default: %(default)s)",
    )
    parser.add_argument("bench", nargs="?", metavar="BENCH", help="the path of `bench`")
    parser.add_argument("arguments", nargs=argparse.REMAINDER, help=f"`--only` defaults to {PARTS}")
    args = parser.parse_args(argv)
    if (args.bench is None) == (args.report is None):
        parser.error("specify either BENCH or --report")
    return args


def bench_command(bench: str, arguments: list[str]) -> list[str]:
    """Returns the command that measures the tables."""
    # `bench` would add a second `--only` to the first.
    has_only = any(argument.partition("=")[0] == "--only" for argument in arguments)
    parts = [] if has_only else ["--only", PARTS]
    return [bench, "scan", *parts, *arguments]


def cores(arguments: list[str]) -> int:
    """Returns the number of cores that `bench scan` uses with these arguments."""
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    available = os.process_cpu_count() or 1
    parser.add_argument("--cores", type=int, default=available)
    requested: int = parser.parse_known_args(arguments)[0].cores
    return min(requested, available)


def describe_machine(cpuinfo: str, core_count: int) -> str:
    """Returns the cores, model and features of a CPU, given the text of /proc/cpuinfo."""
    fields: dict[str, str] = {}
    for line in cpuinfo.splitlines():
        key, _, value = line.partition(":")
        fields.setdefault(key.strip(), " ".join(value.split()))
    # AArch64 has `Features` and no model name.
    model = fields.get("model name", platform.machine())
    flags = set(fields.get("flags", fields.get("Features", "")).split())
    features = [name for flag, name in VECTOR_FLAGS.items() if flag in flags]
    features.append("SHA" if flags & SHA_FLAGS else "no SHA")
    return f"{core_count} {'core' if core_count == 1 else 'cores'} of {model} ({', '.join(features)})"


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
