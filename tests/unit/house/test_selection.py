"""CI runs every guarantee, chooses the variants itself, and reports what it omitted."""

import os
import re
import subprocess
import sys

import pytest
from support.house import ROOT, files
from support.selection.__main__ import report
from support.selection.catalog import Catalog, find_path
from support.selection.dependencies import Dependencies
from support.selection.plan import choose, find_base, find_turn, git, list_changes, list_share
from support.selection.results import list_omitted, list_unproven, read_outcomes

DEPLOY_TASK = "apps/sdk/src/sluice/services/deploy/task.py"
PREDICTOR = "packages/package/src/sluice_package/predictor.py"
CATALOG = Catalog.read(ROOT)
SHARES = [list_share(CATALOG, turn) for turn in range(6)]
NAMES = [path.relative_to(ROOT).as_posix() for path in files()]
PROJECT = {
    "a/src/sluice_a/__init__.py": "",
    "a/src/sluice_a/near.py": "def f():\n    from sluice_a import far",
    "a/src/sluice_a/far.py": "COMMAND = ['python', '-m', 'sluice_a.worker']",
    "a/src/sluice_a/worker/__main__.py": "",
    "a/src/sluice_a/unused.py": "",
    "a/src/sluice_a/templates/page.html": "",
    "chart/values.yaml": "",
    "tests/conftest.py": "",
    "tests/__snapshots__/test_a.ambr": "",
    "tests/test_a.py": 'import sluice_a.near\nPAGE = ROOT / "guides" / "a.md"',
    "guides/a.md": "",
}
SECONDS = {"a": 10, "b": 10, "c": 10, "d": 10, "long": 35}
SLOW = "from pytest import mark\nslow = mark.slow\n@slow\n"
TOY = {
    "tests/guarantees.toml": '"It is safe" = ["tests/test_a.py::test_safe"]',
    "tests/variants.toml": 'shares = [["tests/test_a.py"], ["tests/"]]\n'
    '[seconds]\n"tests/test_a.py" = 1\n"tests/test_b.py*[x]" = 1\n[needs]',
    "tests/test_a.py": f"{SLOW}def test_safe(): pass\n@slow\ndef test_other(): pass\n"
    "def test_fast(): pass",
    "tests/test_b.py": f"{SLOW}@mark.parametrize('a', 'xy')\ndef test_b(a): pass",
    "pytest.ini": "[pytest]\nmarkers = slow",
}


def write(root, texts):
    for name, text in texts.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def test_every_pattern_names_an_existing_test():
    for pattern in (
        *CATALOG.seconds,
        *(one for all_ in CATALOG.guarantees.values() for one in all_),
    ):
        assert (ROOT / find_path(pattern)).exists(), pattern
        if function := re.search(r"::(\w+)", pattern):
            assert f"def {function[1]}" in (ROOT / find_path(pattern)).read_text(), pattern


def test_every_declared_need_exists():
    for file, needs in CATALOG.needs.items():
        assert file in NAMES
        assert [one for one in needs if not any(name.startswith(one) for name in NAMES)] == []


@pytest.mark.parametrize(
    ("changed", "steps"),
    [
        ("tests/test_a.py", 0),
        ("tests/conftest.py", 1),
        ("tests/__snapshots__/test_a.ambr", 1),
        ("guides/a.md", 1),
        ("a/src/sluice_a/near.py", 1),
        ("a/src/sluice_a/far.py", 2),
        ("a/src/sluice_a/templates/page.html", 2),
        ("chart/values.yaml", 2),
        ("a/src/sluice_a/worker/__main__.py", 3),
        ("a/src/sluice_a/unused.py", None),
    ],
)
def test_a_test_depends_on_what_it_imports_starts_or_declares(tmp_path, changed, steps):
    write(tmp_path, PROJECT)
    graph = Dependencies(tmp_path, PROJECT, {"tests/conftest.py": ["chart/"]})
    assert graph.measure("tests/test_a.py", {changed}) == steps


@pytest.fixture(scope="module")
def graph():
    return Dependencies(ROOT, NAMES, CATALOG.needs)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changed", "variants"),
    [
        ("tests/conftest.py", ""),
        ("uv.lock", ""),
        ("tests/support/eventually.py", "apiserver|spark|streams"),
        (DEPLOY_TASK, "orchestrators"),
        (PREDICTOR, "spark|streams"),
        ("helm/operator/values.yaml", "charts/"),
        ("manifests/crd/modeldeployments.yaml", "test_crd_"),
        ("packages/serving-v1/Dockerfile", "test_images"),
    ],
)
def test_a_change_selects_the_variants_that_it_can_break(graph, changed, variants):
    assert changed in NAMES
    paths = [find_path(one) for one in CATALOG.seconds if re.search(variants, one)]
    assert paths
    assert [path for path in paths if graph.measure(path, {changed}) is None] == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changed", "variant"),
    [
        (DEPLOY_TASK, "tests/contracts/orchestrators/test_examples.py"),
        (PREDICTOR, "tests/contracts/spark/"),
        (PREDICTOR, "tests/contracts/streams/"),
    ],
)
def test_the_nearest_variants_fit_into_a_quarter_of_an_hour(graph, changed, variant):
    steps = {one: graph.measure(find_path(one), {changed}) for one in CATALOG.seconds}
    affected = {one: count for one, count in steps.items() if count is not None}
    assert variant in choose(CATALOG.seconds, [], affected, 900)


@pytest.mark.slow
def test_an_unrelated_source_file_does_not_affect_a_variant(graph):
    assert graph.measure("tests/contracts/spark/", {DEPLOY_TASK}) is None


@pytest.mark.slow
def test_a_change_to_the_changelog_selects_nothing(graph):
    assert {graph.measure(find_path(one), {"CHANGELOG.md"}) for one in CATALOG.seconds} == {None}


@pytest.mark.parametrize(
    ("budget", "added"), [(-600, ""), (9, ""), (10, "d"), (20, "db"), (1000, "db")]
)
def test_the_nearest_variants_outside_the_share_fill_the_budget(budget, added):
    assert choose(SECONDS, ["a", "long"], {"a": 0, "b": 3, "d": 1}, budget) == [*added]


def test_six_runs_cover_all_variants_in_similar_shares():
    seconds = CATALOG.seconds
    assert set().union(*SHARES) == seconds.keys()
    for share in SHARES:
        assert len(set(share)) >= len(seconds) / 6
        cost = sum(map(seconds.get, share))
        assert cost < sum(seconds.values()) / 4, "move a prefix in `shares` of tests/variants.toml"


@pytest.mark.parametrize(
    "set_up",
    ["spark|/streams/", "/apiserver/", "/browser/", "/images/", "test_backends", "test_wheel"],
)
def test_variants_with_the_same_costly_set_up_run_together(set_up):
    assert sum(bool(re.search(set_up, " ".join(share))) for share in SHARES) == 1


def test_no_run_has_two_installations_on_the_node():
    for share in SHARES:
        chosen = share + choose(CATALOG.seconds, share, dict.fromkeys(CATALOG.seconds, 0), 10**6)
        assert len(set(re.findall("e2e/test_backends|e2e/test_stack|stand_ins", str(chosen)))) <= 1


def test_each_commit_has_the_next_turn_and_shallow_clones_still_vary(tmp_path):
    git(tmp_path, "init", "--quiet")
    author = ("-c", "user.name=a", "-c", "user.email=a@a.example")
    for name in "ab":
        git(tmp_path, *author, "commit", "--allow-empty", "-m", name)
        git(tmp_path, "clone", "--quiet", "--depth=1", tmp_path.as_uri(), name)
    assert [find_turn(tmp_path, "HEAD~"), find_turn(tmp_path)] == [1, 2]
    assert find_turn(tmp_path / "a") != find_turn(tmp_path / "b")


def test_changes_are_those_of_the_branch_or_else_of_the_last_day(tmp_path, monkeypatch):
    git(tmp_path, "init", "--quiet")
    for name, time in (("old", "01T00"), ("morning", "03T09"), ("noon", "03T12")):
        monkeypatch.setenv("GIT_COMMITTER_DATE", f"2026-01-{time}:00:00Z")
        write(tmp_path, {name: ""})
        git(tmp_path, "add", name)
        git(tmp_path, "-c", "user.name=a", "-c", "user.email=a@a.example", "commit", "-m", name)
    write(tmp_path, {"new file": ""})
    assert list_changes(tmp_path, find_base(tmp_path)) == {"morning", "noon", "new file"}
    git(tmp_path, "update-ref", "refs/remotes/origin/main", "HEAD~")
    assert list_changes(tmp_path, find_base(tmp_path)) == {"noon", "new file"}
    assert list_changes(tmp_path, "") == {"old", "morning", "noon", "new file"}


def run_toy(root, *runs):
    """Run pytest with each list of options, and return the report's lines."""
    write(root, TOY)
    variables = {"PYTHONPATH": str(ROOT / "tests"), "TEST_RESULTS": str(root / "results")}
    variables |= {"PYTEST_ADDOPTS": "", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    for options in runs:
        command = [sys.executable, "-m", "pytest", "-p", "support.selection.plugin", *options]
        subprocess.run(command, cwd=root, env=os.environ | variables, check=True)
    catalog, outcomes = Catalog.read(root), read_outcomes(root / "results")
    slow = read_outcomes(root / "results", with_fast=False)
    return [*list_unproven(catalog, outcomes), *list_omitted(catalog, slow)]


def test_a_guarantee_runs_although_its_variant_is_omitted(tmp_path):
    omitted = ["tests/test_a.py", "tests/test_b.py*[x]"]
    assert run_toy(tmp_path, ["--no-variants"]) == omitted
    ran = {"tests/test_a.py::test_safe", "tests/test_a.py::test_fast", "tests/test_b.py::test_b[y]"}
    outcomes = read_outcomes(tmp_path / "results")
    assert {test for test, outcome in outcomes.items() if outcome == "passed"} == ran


@pytest.mark.slow
@pytest.mark.parametrize(
    ("turn", "omitted"), [(1, "tests/test_b.py*[x]"), (2, "tests/test_a.py")], ids=["1", "2"]
)
def test_a_share_runs_together_with_the_other_tests(tmp_path, turn, omitted):
    assert run_toy(tmp_path, ["--no-variants", f"--share={turn}"]) == [omitted]


@pytest.mark.slow
def test_a_run_fails_if_it_omits_a_variant_of_its_share(tmp_path, capsys):
    ran, omitted = "tests/test_a.py", "tests/test_b.py*[x]"
    assert run_toy(tmp_path, ["--no-variants"], ["--variants", ran]) == [omitted]
    catalog, results = Catalog.read(tmp_path), tmp_path / "results"
    assert report(catalog, results, [ran], {omitted: 1}, "") == 0
    assert f"omitted, affected: {omitted}" in capsys.readouterr().out
    assert report(catalog, results, [ran, omitted], {}, "") == 1
    assert f"NOT RUN: {omitted}" in capsys.readouterr().out


@pytest.mark.slow
@pytest.mark.parametrize("workers", [[], ["-p", "xdist.plugin", "-n", "1"]], ids=["alone", "xdist"])
def test_a_deselected_guarantee_is_not_proven(tmp_path, workers):
    lines = run_toy(tmp_path, ["-k", "not safe", *workers])
    assert lines == ["NOT PROVEN: It is safe: tests/test_a.py::test_safe deselected"]


def test_a_guarantee_that_was_not_collected_is_not_proven(tmp_path):
    lines = run_toy(tmp_path, ["tests/test_b.py"])
    assert lines[0] == "NOT PROVEN: It is safe: tests/test_a.py::test_safe did not run"


@pytest.mark.parametrize("outcome", ["failed", "skipped"])
def test_one_case_that_does_not_pass_disproves_a_guarantee(outcome):
    catalog = Catalog(guarantees={"Safe": ["a.py::test_a"]}, seconds={}, shares=[], needs={})
    outcomes = {"a.py::test_a[1]": "passed", "a.py::test_a[2]": outcome}
    assert list(list_unproven(catalog, outcomes)) == [f"NOT PROVEN: Safe: a.py::test_a {outcome}"]
