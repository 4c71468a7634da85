"""`sluice compare` works in an empty folder, and with only the small installation's libraries."""

import json
import os
import re
import subprocess
import sys
import tomllib
from importlib import metadata
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from sluice_cli.main import app
from support.compare import build_rows
from support.house import ROOT
from typer.main import get_command
from typer.testing import CliRunner

COMMAND = ("compare", "rows.csv", "--label", "y", "--stable", "old", "--time", "day")


@pytest.fixture(autouse=True)
def _table(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    build_rows().to_csv("rows.csv", index=False)


def run(*options):
    return CliRunner().invoke(app, [*COMMAND, "--candidate", *options])


def test_json_has_the_verdict_and_nothing_is_written():
    done = run("bad", "-o", "json")
    assert (done.exit_code, json.loads(done.stdout)["verdict"]) == (0, "Harm")
    assert list(Path().iterdir()) == [Path("rows.csv")]


@pytest.mark.parametrize(
    ("options", "verdict", "code"),
    [(["new"], "Safe", 0), (["bad"], "Harm", 2), (["new", "--margin=0.0001"], "Inconclusive", 3)],
)
def test_the_exit_code_follows_the_verdict(options, verdict, code):
    done = run(*options, "--exit-code", "--html", "report.html")
    assert done.exit_code == code
    assert f"\n{verdict}: " in done.stdout
    assert f"{verdict}: " in Path("report.html").read_text()


def test_an_invalid_cell_is_reported_with_its_line():
    Path("rows.csv").write_text("y,old,new,day\n1,1,1,2026-01-01\n\n0,0,0,2026-02-30\n")
    assert "rows.csv:4: '2026-02-30' in column 'day'" in str(run("new").exception)


def test_a_missing_file_is_reported_without_advice_on_projects():
    Path("rows.csv").unlink()
    assert str(run("new").exception) == "rows.csv: no such file"


def test_columns_are_completed():
    words = {"COMP_WORDS": "sluice compare rows.csv --label y --stable p_", "COMP_CWORD": "6"}
    done = CliRunner().invoke(app, env=words | {"_SLUICE_COMPLETE": "complete_bash"})
    assert done.stdout.split() == ["p_old", "p_new", "p_bad"]


def link_library(name: str, folder: Path) -> None:
    """Make a library and its requirements importable from a folder."""
    library = metadata.distribution(name)
    for top in {file.parts[0] for file in library.files or ()}:
        if not (folder / top).exists():
            (folder / top).symlink_to(str(library.locate_file(top)))
    for one in map(Requirement, library.requires or ()):
        if one.marker is None or one.marker.evaluate({"extra": ""}):
            link_library(one.name, folder)


def run_small_installation(folder: Path, script: str, *words: str):
    settings = tomllib.loads((ROOT / "distribution/compare/pyproject.toml").read_text())
    for name in settings["tool"]["hatch"]["metadata"]["hooks"]["custom"]["only"]:
        link_library(name, folder)
    folders = (folder, *ROOT.glob("*/src"), *ROOT.glob("*/*/src"))
    return subprocess.run(
        [sys.executable, "-S", "-c", script, *words],
        env=os.environ | {"PYTHONPATH": os.pathsep.join(map(str, folders))},
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.mark.slow
def test_the_small_installation_compares_and_explains_other_commands(tmp_path):
    script = f"""
import sluice
from sluice_cli.main import app, main
assert sluice.compare("rows.csv", "old", "new", label="y").to_html()
app({[*COMMAND, "--candidate", "bad"]}, standalone_mode=False)
main()
"""
    done = run_small_installation(tmp_path, script, "runs")
    assert "Harm: " in done.stdout, done.stderr
    assert (done.returncode, "pip install ." in done.stderr) == (1, True)
    assert "Traceback" not in done.stderr


@pytest.mark.slow
def test_the_help_of_the_small_installation_separates_the_other_commands(tmp_path):
    done = run_small_installation(tmp_path, "from sluice_cli.main import main; main()", "--help")
    available, _, others = done.stdout.partition("\nCommands:\n")[2].partition("\n\n")
    assert re.findall(r"^  (\w+)", available, re.MULTILINE) == ["compare"]
    assert "`pip install .`" in others
    assert get_command(app).commands.keys() - set(re.findall(r"\w+", others)) <= {"compare"}
