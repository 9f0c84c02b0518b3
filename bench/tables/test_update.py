"""Tests the command with an invented report, and with a script in the place of `bench`."""

import json
from pathlib import Path

import pytest

from render import replace_region
from report import TableName
from update import PAGE, bench_command, cores, describe_machine, main

type JsonRow = dict[str, object]

OLD_PAGE = "".join(f"Text.\n\n<!-- table:{name} -->\nold {name}\n<!-- /table:{name} -->\n" for name in TableName)
CAPTION = "Seconds on a test machine; release build."


def row(what: str, ours: float | None, peer: float | None = None, unit: str = "s", met: bool | None = None) -> JsonRow:
    return {"what": what, "unit": unit, "ours": ours, "peer": peer, "ratio": None, "target": None, "met": met}


HUNT = [
    row("PE files (156 MB), default settings, first hunt: against boreal", 2, 15),
    row("PE files (156 MB), default settings, first hunt: against boreal", 4, 29, "CPU s"),
    row("PE files (156 MB), default settings, first hunt: findings against boreal", 6, 6, "pairs", met=True),
    row("PE files (156 MB), default settings, update: against boreal", 0.5, 0.05),
]


@pytest.fixture
def page(tmp_path: Path) -> Path:
    path = tmp_path / "page.md"
    path.write_text(OLD_PAGE)
    return path


def render(page: Path, rows: list[JsonRow]) -> int:
    report = page.with_name("scan.json")
    report.write_text(json.dumps(rows))
    return main(["--page", str(page), "--machine", "a test machine", "--report", str(report)])


def region(page: Path, name: str) -> list[str]:
    text = page.read_text().partition(f"<!-- table:{name} -->")[2].partition(f"<!-- /table:{name} -->")[0]
    return text.strip().splitlines()


def test_hunt_changes_only_its_own_region(page: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert render(page, [*HUNT, row("hunts: skipped yr, which is not installed", None)]) == 0
    table = (
        "\n| files | first hunt | boreal | ratio | update | boreal | ratio |\n"
        "|---|---|---|---|---|---|---|\n"
        "| PE files (156 MB) | 2.00 | 15.0 | 7.50 | 0.50 | 0.050 | **0.10** |\n"
        f"\n{CAPTION}\n"
    )
    assert page.read_text() == OLD_PAGE.replace("old hunts", table)
    assert capsys.readouterr().out.splitlines()[:3] == [
        "hunts: skipped yr, which is not installed",
        "hunts: written",
        "corpus-scans: unchanged, because the run has no comparison for it",
    ]


def test_second_rendering_changes_nothing(page: Path) -> None:
    render(page, HUNT)
    once = page.read_text()
    render(page, HUNT)
    assert page.read_text() == once


def test_earlier_build_gets_a_column(page: Path) -> None:
    render(page, [*HUNT, row("PE files (156 MB), default settings, update: against the earlier build", 0.5, 0.75)])
    heading, _, line, *_ = region(page, "hunts")
    assert heading == "| files | first hunt | boreal | ratio | update | boreal | ratio | earlier build |"
    assert line == "| PE files (156 MB) | 2.00 | 15.0 | 7.50 | 0.50 | 0.050 | **0.10** | 0.75 |"


@pytest.mark.parametrize(
    ("label", "table", "name"),
    [
        ("PE files (9 MB), dragnet yara, first hunt: against yr", "corpus-scans", "PE files (9 MB)"),
        ("PE files (9 MB), bucket at 30 ms, first hunt: against yr", "bucket-hunts", "PE files (9 MB)"),
        ("whole command, one small file: dragnet yara (empty cache) against yara", "whole-commands", "one small file"),
        ("whole command, a loop on YARA-X (9 MB): dragnet scan (empty cache) against yr", "yara-x", "a loop (9 MB)"),
        ("archives, JARs (9 MB): dragnet scan (empty cache) against bsdtar and yara", "archives", "JARs (9 MB)"),
    ],
)
def test_row_goes_to_its_table(page: Path, label: str, table: str, name: str) -> None:
    assert render(page, [row(label, 1, 3)]) == 0
    assert region(page, table)[2] == f"| {name} | 1.00 | 3.00 | 3.00 | | | |"


def test_different_peers_are_named_in_their_cells(page: Path) -> None:
    rows = [
        row("whole command, one string, PE files (9 MB): dragnet yara (warm cache) against boreal", 0.08, 0.06),
        row("whole command, one small file: dragnet yara (warm cache) against yara (precompiled)", 1, 120),
    ]
    render(page, rows)
    assert region(page, "whole-commands")[2:4] == [
        "| one string, PE files (9 MB) | | | | 0.080 | boreal 0.060 | **0.75** |",
        "| one small file | | | | 1.00 | yara 120 | 120 |",
    ]


def test_rows_without_a_table_or_a_peer_change_nothing(page: Path) -> None:
    rows = [
        row("PE files (9 MB), plain, update: against boreal", 1, 2),
        row("PE files (9 MB), default settings, update", 1),
        row("whole command, a loop on YARA-X (9 MB): dragnet scan (warm cache) without a peer", 1),
        row("whole command, one small file: dragnet scan (warm cache) against dragnet yara", 1, 2),
        row("whole command, one small file: findings against the earlier build (warm cache)", 1, 1, "pairs", met=True),
        row("no archives, 20,000 files of 4 KiB: margin of error", 1, unit="% of CPU"),
        row("archives: scanner memory for a tar.gz of 2 GiB against one of 200 MiB", 15, 15, "MiB"),
    ]
    assert render(page, rows) == 0
    assert page.read_text() == OLD_PAGE


def test_different_findings_are_stated(page: Path, capsys: pytest.CaptureFixture[str]) -> None:
    render(page, [*HUNT, row("PE files (156 MB), default settings, update: findings against yr", 6, 6, "pairs", False)])
    assert region(page, "hunts")[-1] == f"{CAPTION} **The programs' findings differed** for: PE files (156 MB)."
    assert capsys.readouterr().err == "warning: hunts: the programs' findings differed\n"


@pytest.mark.parametrize(
    ("bad_row", "message"),
    [
        (row("PE files (9 MB), tape, update", 1), "unknown label 'PE files (9 MB), tape, update'"),
        (row("PE files (9 MB), default settings, update", 1, unit="ms"), "unknown unit 'ms'"),
        ({"what": "a row without figures"}, "is not a report of `bench scan`"),
    ],
)
def test_bad_row_is_rejected(page: Path, capsys: pytest.CaptureFixture[str], bad_row: JsonRow, message: str) -> None:
    assert render(page, [*HUNT, bad_row]) == 1
    assert message in capsys.readouterr().err
    assert page.read_text() == OLD_PAGE


def test_missing_marker_is_an_error(page: Path, capsys: pytest.CaptureFixture[str]) -> None:
    page.write_text("<!-- table:hunts -->\n")
    assert render(page, HUNT) == 1
    assert "followed by one <!-- /table:hunts -->" in capsys.readouterr().err


@pytest.mark.parametrize("name", TableName)
def test_real_page_has_the_markers(name: TableName) -> None:
    assert f"<!-- table:{name} -->\n\nnew\n\n" in replace_region(PAGE.read_text(encoding="utf-8"), name, "new")


@pytest.mark.parametrize("status", [0, 1])
def test_report_is_used_only_if_bench_succeeds(page: Path, monkeypatch: pytest.MonkeyPatch, status: int) -> None:
    monkeypatch.chdir(page.parent)
    Path("target/bench").mkdir(parents=True)
    Path("target/bench/scan.json").write_text(json.dumps(HUNT))
    bench = page.with_name("bench")
    bench.write_text(f'#!/bin/sh\necho "$@" > arguments\nexit {status}\n')
    bench.chmod(0o755)

    assert main(["--page", str(page), str(bench), "--rules", "public", "--earlier", "old"]) == status
    assert Path("arguments").read_text() == "scan --only hunts,whole-command,archives --rules public --earlier old\n"
    assert (page.read_text() == OLD_PAGE) == (status == 1)


def test_only_replaces_the_default_parts() -> None:
    assert bench_command("bench", ["--only=hunts"]) == ["bench", "scan", "--only=hunts"]


def test_cores_follow_the_argument_of_bench() -> None:
    assert cores(["--corpora", "pe", "--cores", "1"]) == 1


def test_machine_has_model_cores_and_features() -> None:
    epyc = "processor\t: 0\nmodel name\t: AMD  EPYC\nflags\t\t: sse2 avx2 sha_ni\n"
    xeon = "model name\t: Xeon\nflags\t\t: avx512f avx2\n"
    assert describe_machine(epyc, 2) == "2 cores of AMD EPYC (AVX2, SHA)"
    assert describe_machine(xeon, 1) == "1 core of Xeon (AVX2, AVX-512, no SHA)"
    assert describe_machine("Features\t: fp asimd sha2\n", 4).endswith(" (NEON, SHA)")
