"""The backtest step tells a routine refit from a broken run. All models are really trained."""

from contextlib import closing
from datetime import UTC, date, datetime, timedelta
from functools import partial
from types import SimpleNamespace

import numpy as np
import pandas as pd
import pytest
import yaml
from sluice.services.backtest.refit_check import NewRows, check_refit, read_served
from sluice.services.backtest.run import BacktestOptions, Place, run_backtest
from sluice_components.origins import stage
from sluice_components.predict.job import ModelChoice
from sluice_components.split_plan import parse_plan
from sluice_core.api.v1alpha1 import Spec
from sluice_core.backtest import BACKTEST
from sluice_ledger.errors import StoreError
from sluice_ledger.monitoring import DocumentKey, DocumentKind, LabelledAnswer, LabelledPage
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_package.history import read_history
from sluice_package.predictor import load_predictor
from sluice_pipelines.arguments import build_arguments
from support.ledger.rows import answered, truth
from support.models.stages import build_project, run_stages

DAYS, NEW = 126, 24 * 14
"""The days of stable's table, and the rows that follow."""
SPEC = {
    "model": {"uri": "models:/rows@challenger"},
    "retraining": {"project": "sluice.yaml"},
    "strategy": {"type": "Shadow", "steps": [{"backtest": {}}, {"mirror": {"percent": 100}}]},
}


def draw():
    x, z, noise = np.random.default_rng(0).normal(size=(3, 24 * DAYS + NEW))
    time = pd.date_range("2024-01-01", periods=len(x), freq="h")
    score = x + np.linspace(-1, 1, len(x)) * z + 0.5 * noise
    return pd.DataFrame({"time": time, "x": x, "z": z, "y": (score > 0).astype(int)})


ROWS = draw()
FAULTS = {
    "shuffled labels": lambda rows: rows.assign(y=np.random.default_rng(0).permutation(rows["y"])),
    "shifted labels": lambda rows: rows.assign(y=np.roll(rows["y"], 1)),
    "changed unit": lambda rows: rows.assign(x=rows["x"] * 100),
    "truncated table": lambda rows: rows.sample(frac=0.3, random_state=0),
    "stale partition": lambda rows: ROWS[: len(rows)].assign(time=rows["time"].to_numpy()),
    "duplicating join": lambda rows: rows.loc[rows.index.repeat(1 + 2 * rows["y"])],
    "leaked column": lambda rows: rows.assign(x=rows["x"] / 10 + 2 * rows["y"] - 1),
    "lost feature": lambda rows: rows.assign(x=0.0),
}


def change(fault, count=NEW):
    return pd.concat([ROWS[:-count], fault(ROWS[-count:])])


def rewrite(fault, start, end):
    return pd.concat([ROWS[: 24 * start], fault(ROWS[24 * start : 24 * end]), ROWS[24 * end :]])


def flip(rows):
    return rows.assign(y=1 - rows["y"])


def train(rows, folder, latest=None, **sections):
    timed = {"time": "time", "refit": True, "split": {"method": "temporal", "holdout": 0.2}}
    project = build_project(rows, "y", **timed | sections)
    plan = parse_plan(build_arguments(project).plan)
    validate = partial(stage.validate_history, str(folder / "clean"), project, plan, latest=latest)
    package = run_stages(project, rows, folder, validate=validate)
    plain = project.model_dump(mode="json", by_alias=True, exclude_unset=True)
    (folder / "sluice.yaml").write_text(yaml.safe_dump(plain))
    return package


@pytest.fixture(scope="module")
def stable(tmp_path_factory):
    return train(ROWS[:-NEW], tmp_path_factory.mktemp("stable"))


def serve(ledger, package, rows):
    said = load_predictor(package).predict_columns({x: rows[x].to_numpy() for x in ("x", "z")})
    times = (rows["time"] - pd.Timestamp(0)).dt.total_seconds()
    ledger.append_predictions(
        answered(str(at), said=str(one), confidence=float(sure), at=at)
        for at, one, sure in zip(times, said.predictions, said.confidences, strict=True)
    )
    ledger.append_labels(
        truth(str(at), str(y), at=at) for at, y in zip(times, rows["y"], strict=True)
    )


@pytest.fixture
def check(stable, tmp_path):
    """Train on a table, and return the check that the backtest has stored for the operator."""

    def run(rows, live=None, deployed="2024-05-06T00:00:00Z", source=None, gates=(), **sections):
        candidate = train(rows, tmp_path, **{"latest": read_history(stable)} | sections)
        if source is not None:
            source.to_csv(tmp_path / "rows.csv", index=False)
        status = {"phase": "Healthy", "stable": {"name": "churn-a", "uri": str(stable.folder)}}
        first = {"number": 1, "revision": status["stable"], "outcome": "Promoted", "cause": ""}
        status["history"] = [first | {"peakWeight": 100, "endedAt": deployed}]
        body = {"metadata": {"name": "churn", "namespace": "default"}, "status": status}
        now = datetime(2024, 6, 1, tzinfo=UTC)
        with closing(SqliteLedger(tmp_path / "ledger.db", now.timestamp)) as ledger:
            if live is not None:
                serve(ledger, stable, live[-NEW:])
            spec = Spec.model_validate(SPEC | {"gates": gates})
            place = Place(body=body, spec=spec, registry="", ledger=ledger, actor="ann", now=now)
            options = BacktestOptions(project=tmp_path / "sluice.yaml")
            model = ModelChoice(uri=str(candidate.folder))
            assert run_backtest(place, model, options, lambda *_: None).is_stored
            key = DocumentKey(kind=DocumentKind.BACKTEST, deployment="churn", name=candidate.digest)
            return BACKTEST.validate_json(ledger.get_document(key).body).refit

    return run


def test_the_same_recipe_on_newer_rows_is_routine(check):
    assert check(ROWS, ROWS).result == "Routine"


class TestStableFromAShortTable:
    @pytest.fixture(scope="class")
    def stable(self, tmp_path_factory):
        return train(ROWS[: 24 * 28], tmp_path_factory.mktemp("short"))

    def test_the_ledger_confirms_the_limits_that_stable_lacks(self, stable, check):
        assert not read_history(stable).origins
        assert check(ROWS, ROWS).result == "Routine"

    def test_the_table_does_not_confirm_itself(self, check):
        assert check(ROWS, deployed="2024-05-25T00:00:00Z").result == "Unproven"

    @pytest.mark.parametrize("days", [14, 42, DAYS - 14])
    @pytest.mark.parametrize("fault", ["shuffled labels", "leaked column"])
    def test_a_broken_copy_is_not_routine(self, check, fault, days):
        assert check(change(FAULTS[fault], 24 * days), ROWS, source=ROWS).result != "Routine"


def test_a_refit_is_routine_before_the_first_labels_are_due(check):
    assert check(ROWS, deployed="2024-05-25T00:00:00Z").result == "Routine"


def test_a_refit_needs_its_own_proof_if_the_ledger_gets_no_labels(check):
    found = check(ROWS)
    assert (found.result, "the ledger has no labels" in found.reason) == ("Unproven", True)


@pytest.mark.parametrize("fault", FAULTS)
def test_a_fault_in_the_new_rows_is_unusual_even_without_labels_in_the_ledger(check, fault):
    assert check(change(FAULTS[fault])).result == "Unusual"


@pytest.mark.parametrize(
    ("rows", "reason"),
    [
        (ROWS[: -NEW - 24], "no labelled rows after"),
        (ROWS[len(ROWS) // 2 :], "has shrunk"),
        (pd.concat([FAULTS["shifted labels"](ROWS[:-1500]), ROWS[-1500:]]), "differ from"),
    ],
    ids=["stale", "truncated", "rewritten"],
)
def test_a_table_that_does_not_continue_that_of_stable_is_unusual(check, rows, reason):
    found = check(rows)
    assert (found.result, reason in found.reason) == ("Unusual", True)


@pytest.mark.parametrize(
    ("rows", "options", "reason"),
    [
        (rewrite(flip, 0, 21), {}, "differ from"),
        (rewrite(flip, 14, 28)[72:], {}, "differ from"),
        (rewrite(flip, 40, 50)[72:], {"latest": None}, "cannot be compared"),
        (
            pd.concat([flip(ROWS[:800]).assign(time=ROWS["time"] - timedelta(hours=800)), ROWS]),
            {},
            "rows from before 2024-01-01",
        ),
    ],
    ids=["oldest rows", "sliding table", "other periods", "backfill"],
)
def test_no_change_of_old_rows_escapes_the_comparison(check, rows, options, reason):
    found = check(rows, ROWS, **options)
    assert (found.result, reason in found.reason) == ("Unusual", True)


@pytest.mark.parametrize("fault", ["shuffled labels", "leaked column", "lost feature"])
def test_correct_new_rows_do_not_excuse_a_fault_in_the_weeks_before(check, fault):
    assert check(rewrite(FAULTS[fault], DAYS - 24, DAYS - 1), ROWS).result == "Unusual"


@pytest.mark.parametrize(
    "rows",
    [
        ROWS[24 * 10 :],
        ROWS[5:],
        rewrite(lambda rows: rows.assign(y=rows["y"] ^ (rows.index % 50 == 0)), 105, 126),
    ],
    ids=["expired rows", "expired hours", "corrected labels"],
)
def test_ordinary_changes_of_old_rows_are_routine(check, rows):
    assert check(rows, ROWS).result == "Routine"


@pytest.mark.parametrize("fault", ["shuffled labels", "leaked column"])
def test_a_correct_source_does_not_excuse_a_model_from_a_broken_copy(check, fault):
    found = check(change(FAULTS[fault]), ROWS, source=ROWS)
    assert (found.result, "another table" in found.reason) == ("Unusual", True)


@pytest.mark.parametrize(("delay", "result"), [("0s", "Unproven"), ("14d", "Routine")])
def test_a_proof_must_wait_for_labels_as_long_as_the_gates(check, delay, result):
    gate = {"name": "quality", "metric": "Accuracy", "comparison": "Paired", "role": "Objective"}
    found = check(ROWS, ROWS, gates=[gate | {"labels": {"maturity": "14d"}}], label_delay=delay)
    assert found.result == result
    assert ("`label_delay: 14d`" in found.reason) == (result == "Unproven")


def test_the_ledger_reveals_wrong_labels_that_stay_within_the_usual_range(check):
    flipped = change(lambda rows: rows.assign(y=rows["y"] ^ (rows.index % 12 == 0)))
    assert "another label than in the ledger" in check(flipped, ROWS).reason


def test_the_ledger_reveals_wrong_inputs_that_stay_within_the_usual_range(check):
    noise = np.random.default_rng(1).normal(size=NEW)
    noisy = change(lambda rows: rows.assign(x=0.8 * rows["x"] + 0.6 * noise))
    assert "on the live requests" in check(noisy, ROWS).reason


@pytest.mark.parametrize(("is_live", "result"), [(True, "Routine"), (False, "Unusual")])
def test_a_sudden_drift_is_routine_only_if_live_requests_have_it_too(check, is_live, result):
    drifted = change(lambda rows: rows.assign(y=(rows["z"] > 0.5).astype(int)))
    assert check(drifted, drifted if is_live else ROWS).result == result


def test_a_changed_recipe_needs_its_own_proof(check):
    found = check(ROWS, seed=7)
    assert (found.result, found.reason) == ("Excluded", "its recipe has changed (parameters)")


def test_a_recipe_without_a_proof_is_not_routine(check):
    with_gap = pd.concat(
        [ROWS[:-NEW], ROWS[-NEW:].assign(time=lambda x: x["time"] + pd.Timedelta(days=15))]
    )
    assert check(with_gap).result == "Unproven"


@pytest.mark.parametrize(("loss", "result"), [(-0.1, "Routine"), (0.01, "Unproven")])
def test_an_inconclusive_recipe_counts_only_if_its_refits_did_better(stable, loss, result):
    old = read_history(stable)
    proof = old.proof.model_copy(update={"verdict": "Inconclusive", "loss": loss})
    new = old.model_copy(update={"proof": proof, "last_day": old.last_day + timedelta(days=7)})
    found = check_refit(old, new, lambda *_: NewRows())
    assert found.result == result
    assert ("could be chance" in found.reason) == (result == "Routine")


@pytest.mark.parametrize(("share", "result"), [(0.02, "Routine"), (0.3, "Unusual")])
def test_only_a_rare_class_may_be_absent_for_a_week(stable, share, result):
    def relabel(rows, **shares):
        labels = rows.labels.model_copy(update={"shares": shares, "distinct": len(shares)})
        return rows.model_copy(update={"labels": labels})

    old = read_history(stable)
    usual = [{"data": relabel(one.data, no=1 - share, yes=share)} for one in old.origins]
    origins = [one.model_copy(update=data) for one, data in zip(old.origins, usual, strict=True)]
    old = old.model_copy(update={"origins": origins})
    later = {"last_day": old.last_day + timedelta(days=7), "newest": relabel(old.newest, no=1.0)}
    found = check_refit(old, old.model_copy(update=later), lambda *_: NewRows(matches_ledger=True))
    assert found.result == result


@pytest.mark.parametrize(
    ("factors", "cause", "result"),
    [
        ([2, 2, 0.9, 2], None, "Routine"),
        ([2, 2], None, "Unproven"),
        ([9, 0.9, 0.9, 0.9], None, "Unproven"),
        ([1.1, 1.1, 1.1, 0.1], None, "Unproven"),
        ([2, 2, 2, 2], "FitFailed", "Unproven"),
    ],
)
def test_a_recipe_without_a_gain_may_replace_a_fit_that_it_keeps_beating(
    stable, factors, cause, result
):
    old = read_history(stable)
    proof = old.proof.model_copy(update={"verdict": None, "loss": 0.01, "cause": cause})
    new = old.model_copy(update={"proof": proof, "last_day": old.last_day + timedelta(days=7)})
    losses = pd.concat(
        pd.Series(one.loss * factor, [(one.start - date(1970, 1, 1)).days] * one.data.rows)
        for one, factor in zip(old.origins[::-1], factors, strict=False)
    )
    found = check_refit(old, new, lambda *_: NewRows(losses=losses.to_frame(old.metric)))
    assert found.result == result


def test_a_ledger_that_fails_after_its_first_page_gives_no_labels_at_all():
    def read_labelled(deployment, revision, cursor):
        if cursor:
            raise StoreError("down")
        answer = LabelledAnswer(prediction="1", confidence=None, label="1", at=0, key=("r", 0))
        return LabelledPage(answers=(answer,), cursor=1, has_more=True)

    assert read_served(SimpleNamespace(read_labelled=read_labelled), "churn", ["v1"]).empty
