"""Every kind of trouble, on every path from labels and predictions to a verdict.

A cell of `MATRIX` is one of:

- `safe`: a good candidate passes, or the monitor reports no decay.
- `harm`: a worse one is rejected or rolled back, or the monitor reports decay.
- `waits`: the rows prove nothing yet, so a doubtful candidate does not pass.
- A key of `CAUSES`: the candidate does not pass, and the output names this cause.
- A key of `IMPOSSIBLE`: the trouble cannot occur on this path.
"""

import re
from dataclasses import replace

import pytest
from support.house import ROOT
from support.matrix.cells import CAUSES, IMPOSSIBLE, MATRIX
from support.matrix.paths import HARM, PATHS, REFUSED, SAFE, Run
from support.matrix.tasks import build_packages
from support.matrix.troubles import TROUBLES

HEADER, *LINES = (line.split() for line in MATRIX.strip().splitlines())
CELLS = {
    (trouble, path): cell
    for trouble, *cells in LINES
    for path, cell in zip(HEADER[1:], cells, strict=True)
}
INTAKE = (
    r"\b(compare_table|list_flaws|check_labels|PairTable|PredictionBlock|Prediction)\("
    r"|\.(read_labelled|append_predictions)\("
)
"""A module with such a call judges rows, records predictions or reads labelled ones."""
CALLERS = {
    "sluice/services/compare/run.py": "compare",
    "sluice_components/evaluate/judging.py": "training",
    "sluice_components/backtest/scored_rows.py": "backtest",
    "sluice_components/backtest/selection.py": "backtest",
    "sluice/services/backtest/refit_check.py": "backtest",
    "sluice_serving/recorder.py": "shadow",
    "sluice/services/rehearse/history/installation.py": "shadow",
    "sluice_operator/evidence/label_checks.py": "canary",
    "sluice_ledger/server/logs.py": "log_only",
    "sluice_components/predict/recorder.py": "batch",
    "sluice_components/predict/shadow.py": "batch",
    "sluice_streams/scoring/messages.py": "stream",
    "sluice_streams/scoring/recorder.py": "stream",
    "sluice_monitor/revision_reader.py": "monitor",
}
NO_PATH = re.compile(
    r"sluice_judge/|sluice_ledger/(?!server/logs)"  # the intake itself
    r"|sluice_client/v2.py"  # another class of that name
    r"|sluice/services/labels/ledger_frames.py"  # an export without a verdict
    r"|sluice_operator/evidence/explained_rows.py"  # it explains a verdict, and changes none
)


def list_cases():
    for (trouble, path), cell in CELLS.items():
        if cell not in IMPOSSIBLE:
            yield pytest.param(trouble, path, id=f"{trouble}-{path}")


@pytest.fixture(scope="module")
def packages(tmp_path_factory):
    return tmp_path_factory.mktemp("packages")


@pytest.mark.slow
@pytest.mark.parametrize(("name", "path"), list(list_cases()))
def test_the_result_is_right_or_names_its_cause(name, path, packages, tmp_path):
    trouble, cell = TROUBLES[name], CELLS[name, path]
    run = Run(trouble.task, trouble.draw(), build_packages(trouble.task, packages), tmp_path)

    verdict = run.judge(PATHS[path])

    output = "\n".join(run.output)
    if cell in CAUSES:
        assert verdict != SAFE, output
        assert verdict != HARM or not trouble.is_good, output
        assert re.search(CAUSES[cell], output), output
    else:
        assert (verdict == SAFE) == trouble.is_good, output
        assert verdict == HARM or cell != "harm", output
        assert verdict != REFUSED, output


@pytest.mark.slow
@pytest.mark.parametrize("name", [name for name, one in TROUBLES.items() if not one.task.loss])
def test_a_custom_loss_gets_no_wrong_verdict_either(name, tmp_path):
    trouble = TROUBLES[name]
    task, loss = trouble.task, "(prediction - label) ** 2"
    if task.classes:
        rare = " * (20 if label == 'fraud' else 1)" * (task.goal == "detect")
        loss = f"(prediction != label){rare}"
    run = Run(replace(task, loss=loss), trouble.draw(), (), tmp_path)

    verdict = run.judge(PATHS["compare"])

    assert verdict != (HARM if trouble.is_good else SAFE), run.output
    assert verdict == SAFE or CELLS[name, "compare"] != "safe", run.output


def test_every_trouble_has_a_cell_on_every_path():
    assert sorted(one[0] for one in LINES) == sorted(TROUBLES)
    assert HEADER[1:] == list(PATHS)
    assert sum(not name.startswith("none_") for name in TROUBLES) >= 25


def test_every_cell_is_defined_and_agrees_with_the_truth():
    marks = {*CAUSES, *IMPOSSIBLE}
    for (name, path), cell in CELLS.items():
        right = {"safe"} if TROUBLES[name].is_good else {"harm", "waits"}
        assert cell in right | marks, (name, path)
        assert cell in {"safe", "harm"} or not name.startswith("none_"), (name, path)
    assert marks <= set(CELLS.values())


def test_every_caller_of_the_intake_belongs_to_a_path():
    units = ("[a-z]*", "apps/*", "packages/*")
    files = (one for unit in units for one in ROOT.glob(f"{unit}/src/**/*.py"))
    callers = (one for one in files if re.search(INTAKE, one.read_text(encoding="utf-8")))
    modules = {one.as_posix().rpartition("/src/")[2] for one in callers}

    assert {one for one in modules if not NO_PATH.match(one)} == set(CALLERS)
    assert set(CALLERS.values()) == set(PATHS)
