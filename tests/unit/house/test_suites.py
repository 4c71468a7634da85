"""CI omits a suite only after all of it has passed with the current files."""

import subprocess
import sys

import pytest
from support.house import ROOT
from support.suites.catalog import DEFINITIONS, LOCK, find_unchanged, read_lock, read_suites, record

FILES = {
    ".gitignore": "*.pyc",
    "pytest.ini": "",
    "uv.lock": "",
    "packages/serving/uv.lock": "",
    "a/code.py": "",
    "b/code.py": "",
    "tests/test_a.py": "def test_a(): ...",
    "tests/test_b.py": "import os\ndef test_b(): assert 'BROKEN' not in os.environ\n"
    "def test_always(): ...",
    DEFINITIONS: 'a = {tests = ["tests/test_a.py"], files = ["a"]}\n'
    'b = {tests = ["tests/test_b.py*::test_b"], files = ["b"]}',
}


@pytest.fixture
def root(tmp_path):
    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    return tmp_path


def record_all(root):
    record(root, {name: suite.digest() for name, suite in read_suites(root).items()})


def run_pytest(root, *options, **variables):
    variables |= {"PYTHONPATH": str(ROOT / "tests"), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-p", "support.suites.plugin", *options]
    return subprocess.run(
        command, cwd=root, env=variables, capture_output=True, text=True, check=False
    )


@pytest.mark.parametrize(
    ("name", "unchanged"),
    [
        ("a/code.py", ["b"]),
        ("a/new.py", ["b"]),
        ("a/code.pyc", ["a", "b"]),
        ("tests/test_b.py", ["a"]),
        ("tests/conftest.py", []),
        ("uv.lock", []),
    ],
)
def test_a_file_changes_the_suites_that_depend_on_it(root, name, unchanged):
    record_all(root)
    (root / name).write_text("# edited")
    assert find_unchanged(root) == unchanged


def test_links_to_folders_and_permissions_count(root):
    record_all(root)
    (root / "a" / "link").symlink_to("../b")
    (root / "b" / "code.py").chmod(0o755)
    assert find_unchanged(root) == []


def test_a_merge_conflict_is_reported(root):
    (root / LOCK).write_text("<<<<<<< HEAD")
    with pytest.raises(ValueError, match=LOCK):
        find_unchanged(root)


def test_a_path_without_files_is_an_error(root):
    (root / "b").rename(root / "moved")
    with pytest.raises(FileNotFoundError, match=DEFINITIONS):
        find_unchanged(root)


@pytest.mark.slow
@pytest.mark.parametrize("workers", [(), ("-p", "xdist", "-n", "2")], ids=["alone", "xdist"])
def test_only_suites_that_pass_are_recorded_and_omitted(root, workers):
    record(root, {"b": read_suites(root)["b"].digest()})
    assert "1 failed, 1 passed" in run_pytest(root, "--suites", "a b", *workers, BROKEN="1").stdout
    assert find_unchanged(root) == ["a"]
    assert " 1 passed" in run_pytest(root, *workers, OMITTED_SUITES="a b", BROKEN="1").stdout


@pytest.mark.slow
@pytest.mark.parametrize("options", [("-k", "test_a"), ("--collect-only",), ("-x",)], ids=str)
def test_a_partial_run_records_no_pass(root, options):
    run_pytest(root, "--suites", "b a", *options, BROKEN="1")
    assert find_unchanged(root) == []


@pytest.mark.slow
def test_a_file_that_cannot_be_imported_fails_its_suite(root):
    (root / DEFINITIONS).write_text(
        'all = {tests = ["tests/test_a.py", "tests/test_b.py"], files = []}'
    )
    (root / "tests" / "test_b.py").write_text("import missing")
    assert run_pytest(root, "--suites", "all", "-p", "xdist", "-n", "1").returncode == 1
    assert find_unchanged(root) == []


@pytest.mark.slow
def test_a_suite_with_a_skipped_test_has_not_passed(root):
    text = "import pytest\ndef test_a(): ...\ndef test_other(): pytest.skip()"
    (root / "tests" / "test_a.py").write_text(text)
    run_pytest(root, "--suites", "a b")
    assert find_unchanged(root) == ["b"]


def test_omitting_all_selected_tests_is_no_failure(root):
    assert run_pytest(root, "tests/test_a.py", OMITTED_SUITES="a").returncode == 0


@pytest.mark.slow
def test_our_suites_have_their_files_and_a_valid_lock():
    suites = read_suites(ROOT)
    assert read_lock(ROOT).keys() <= suites.keys()
    assert len({suite.digest() for suite in suites.values()}) == len(suites)
