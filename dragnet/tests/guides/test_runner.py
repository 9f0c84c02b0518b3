"""Checks that the runner rejects a wrong guide, and ignores only what differs between runs."""

import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from output import compare, user_pattern, with_real_ids


def run(page: str, *flags: str) -> tuple[int, str, str]:
    """Runs a page that needs no Dragnet. Returns the exit code, the output and the page afterwards."""
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory, "guide.md")
        path.write_text(page)
        runner = Path(__file__).with_name("run_guide.py")
        command = [sys.executable, "-B", str(runner), str(path), "--program", "/bin/false", *flags]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        return result.returncode, result.stdout + result.stderr, path.read_text()


class Comparison(unittest.TestCase):
    def test_times_durations_and_padding_are_ignored(self) -> None:
        shown = ["[ 0.5 s] 3 files   at 2027-01-02 03:04:05Z, 12 MiB/s"]
        assert compare(shown, "[12 ms] 3 files at 2028-11-12 13:14:15Z, 3.5 KiB/s\n") == {}

    def test_counts_hashes_and_extra_lines_are_compared(self) -> None:
        assert compare(["3 files"], "4 files\n") is None
        assert compare(["a1" * 32], "b2" * 32) is None
        assert compare(["one"], "one\ntwo\n") is None
        assert compare([], "one\n") is None

    def test_dots_omit_lines_or_the_rest_of_one(self) -> None:
        assert compare(["...", "b ... d", "..."], "a\nb c d\n") == {}
        assert compare(["...", "b", "..."], "a\nc\n") is None

    def test_unordered_lines_must_all_be_present(self) -> None:
        assert compare(["a", "b"], "b\na\n", unordered=True) == {}
        assert compare(["a", "a"], "b\na\n", unordered=True) is None
        assert compare(["a"], "b\na\n", unordered=True) is None

    def test_account_matches_the_user_name_that_is_derived_from_it(self) -> None:
        for account, label in [("ci_user", "ci-user"), ("Jane.Doe", "jane.doe"), ("number 1234", "number-1234")]:
            pattern = user_pattern(account)
            assert re.fullmatch(pattern, account)
            assert re.fullmatch(pattern, f"{label}-3f2a9c81d07e")
            assert not re.fullmatch(pattern, "other-3f2a9c81d07e")

    def test_later_commands_get_the_real_ids(self) -> None:
        ids = compare(["id 0123abcd4567"], "id 9876fedc5432\n")
        assert ids is not None
        assert with_real_ids("show 0123abcd4567 0123abcd", ids) == "show 9876fedc5432 9876fedc"


class Pages(unittest.TestCase):
    def test_commands_share_files_variables_and_the_directory(self) -> None:
        page = "<!-- test: file /srv/a/b -->\n```text\n$x\n```\n<!-- test: setup\ncd /srv/a; name=b\n-->\n"
        code, output, _ = run(page + "```console\n$ cat $name; \\\n  pwd\n$x\n/srv/a\n```\n")
        assert code == 0, output

    def test_wrong_output_fails_and_can_be_updated(self) -> None:
        page = "```console\n$ echo new\nold\nolder\n$ echo more\n```\n"
        assert run(page)[0] == 1
        assert run(page, "--update")[2] == "```console\n$ echo new\nnew\n$ echo more\nmore\n```\n"

    def test_exit_code_must_be_the_declared_one(self) -> None:
        assert run("```sh\nfalse\ntrue\n```\n")[0] == 1
        assert run("<!-- test: exit 3 -->\n```sh\ntrue\n```\n")[0] == 1
        assert run("<!-- test: exit 3 -->\n```sh\nexit 3\n```\n")[0] == 0

    def test_retry_repeats_until_the_output_appears(self) -> None:
        assert run("<!-- test: retry -->\n```console\n$ echo >> n; wc -l < n\n3\n```\n")[0] == 0

    def test_question_gets_its_answer(self) -> None:
        page = "<!-- test: answer y -->\n```console\n$ read -p 'Go? [y/N] ' a; echo got $a\nGo? [y/N] y\ngot y\n```\n"
        code, output, _ = run(page)
        assert code == 0, output

    def test_unknown_options_and_remote_urls_are_rejected(self) -> None:
        assert "unknown option" in run("<!-- test: rerty -->\n```sh\ntrue\n```\n")[1]
        assert "mark it `skip`" in run("```sh\necho s3://bucket\n```\n")[1]
