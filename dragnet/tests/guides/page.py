"""Parses a guide into the steps that its test runs. CONTRIBUTING.md describes the format."""

import re
import textwrap
from dataclasses import dataclass, field

COMMENT = "<!-- test:"
FLAGS = {"background", "offline", "retry", "setup", "stop", "unordered"}
VALUES = {"answer", "cluster", "exit", "file", "skip"}

# Commands that would change this machine, or contact another one.
UNSAFE = re.compile(r"(?m)^\s*(kubectl|helm|sudo|make|systemctl)\b|\b(s3|gs|az|https?)://(?!127\.0\.0\.1|localhost)")


class GuideError(Exception):
    """A guide is malformed, or a command does not do what the guide shows."""


@dataclass
class Step:
    """A command, or the contents of a file if `options` has `file`."""

    line: int
    text: str
    options: dict[str, str]
    # The output that the guide shows, which directly follows the command. `None` if it is not compared.
    shown: list[str] | None = None
    indent: str = ""
    exit_codes: set[int] = field(default_factory=lambda: {0})


def parse(page: str) -> list[Step]:
    """Returns the steps of a page. Line numbers start at 1."""
    steps: list[Step] = []
    options: dict[str, str] = {}
    lines = page.splitlines()
    start = 0
    while start < len(lines):
        line = lines[start].strip()
        end = start
        if line.startswith(COMMENT):
            end = find_end(lines, start, "-->")
            comment = "\n".join(lines[start : end + 1]).strip().removeprefix(COMMENT).removesuffix("-->")
            head, _, body = comment.partition("\n")
            options = parse_options(head, start + 1)
            if options.keys() & {"setup", "cluster", "stop"}:
                steps.append(Step(start + 1, textwrap.dedent(body), options))
                options = {}
        elif line.startswith("```"):
            end = find_end(lines, start + 1, "```")
            indent = lines[start][: lines[start].index("`")]
            body_lines = [text.removeprefix(indent) for text in lines[start + 1 : end]]
            steps += parse_block(line.removeprefix("```"), body_lines, start + 2, options, indent)
            options = {}
        start = end + 1
    for step in steps:
        if UNSAFE.search(step.text) and not step.options.keys() & {"file", "offline"}:
            raise GuideError(f"line {step.line}: this may change the machine or contact another; mark it `skip`")
    return steps


def find_end(lines: list[str], start: int, marker: str) -> int:
    for index in range(start, len(lines)):
        if lines[index].rstrip().endswith(marker):
            return index
    raise GuideError(f"line {start + 1}: {marker} is missing")


def parse_options(text: str, line: int) -> dict[str, str]:
    options = {}
    # The reason for a skip may contain commas.
    for option in [text] if text.split()[:1] == ["skip"] else text.split(", "):
        name, _, value = option.strip().partition(" ")
        if name not in VALUES and (name not in FLAGS or value):
            raise GuideError(f"line {line}: unknown option {option.strip()!r}")
        options[name] = value
    return options


def parse_block(language: str, lines: list[str], first: int, options: dict[str, str], indent: str) -> list[Step]:
    if "skip" in options:
        return []
    if "file" in options or language == "sh":
        steps = [Step(first, "\n".join(lines) + "\n", options)]
    elif language == "console":
        steps = parse_console(lines, first, options, indent)
    else:
        return []
    if "exit" in options:
        for step in steps:
            step.exit_codes.add(int(options["exit"]))
        steps[-1].exit_codes = {int(options["exit"])}
    return steps


def parse_console(lines: list[str], first: int, options: dict[str, str], indent: str) -> list[Step]:
    steps: list[Step] = []
    shown: list[str] = []
    for number, line in enumerate(lines, first):
        if steps and not shown and steps[-1].text.endswith("\\"):
            steps[-1].text += "\n" + line
        elif line.startswith("$ "):
            shown = []
            steps.append(Step(number, line.removeprefix("$ "), options, shown, indent))
        elif steps:
            shown.append(line)
        else:
            raise GuideError(f"line {number}: a console block must start with `$ `")
    return steps


def with_output(page: str, outputs: list[tuple[Step, str]]) -> str:
    """Returns the page with new output for some of its steps, which must be in the page's order."""
    lines = page.splitlines()
    for step, output in reversed(outputs):
        start = step.line + step.text.count("\n")
        lines[start : start + len(step.shown or [])] = [(step.indent + line).rstrip() for line in output.splitlines()]
    return "\n".join(lines) + "\n"
