"""Every test is in exactly one tier, and the fast tier cannot start a server by accident."""

import re
import subprocess
import sys

import pytest
from support.house import ROOT
from support.kube.control_plane import programs
from support.tiers import FOLDERS

SAMPLE = """
import pytest

@pytest.fixture
def slow():
    import time
    time.sleep(0.01)

def test_plain(slow): ...

@pytest.mark.integration
def test_marked(): ...

@pytest.mark.slow
def test_heavy(): ...
"""


def test_a_fast_test_cannot_get_the_api_server():
    with pytest.raises(pytest.fail.Exception, match="integration"):
        programs()


@pytest.mark.slow
def test_a_slow_test_cannot_get_the_api_server():
    with pytest.raises(pytest.fail.Exception, match="integration"):
        programs()


def test_the_folders_of_the_tiers_exist():
    folders = [folder for listed in FOLDERS.values() for folder in listed]
    assert [folder for folder in folders if not (ROOT / "tests" / folder).is_dir()] == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("tier", "names"), [("fast", {"test_plain"}), ("integration", {"test_marked", "test_heavy"})]
)
def test_a_tier_runs_its_own_tests_and_reports_the_slowest(tier, names, tmp_path):
    (tmp_path / "test_sample.py").write_text(SAMPLE)
    plugins = ("-p", "support.tiers", "-p", "support.timing")
    done = subprocess.run(
        [sys.executable, "-m", "pytest", *plugins, "--tier", tier, "--slowest", "5"],
        cwd=tmp_path,
        env={"PYTHONPATH": str(ROOT / "tests"), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=True,
    )
    assert f"{len(names)} passed, {3 - len(names)} deselected" in done.stdout
    assert set(re.findall(r"test_sample.py::(test_\w+)", done.stdout)) == names
    assert ("test_sample.py::slow" in done.stdout) == (tier == "fast")


def test_the_makefile_names_every_end_to_end_file():
    makefile = (ROOT / "Makefile").read_text()
    names = [f"tests/e2e/{path.name}" for path in (ROOT / "tests" / "e2e").glob("test_*.py")]
    assert names
    assert [name for name in names if name not in makefile] == []
