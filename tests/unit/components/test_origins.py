"""A recipe is validated on its past, and earns a proof only from rows that support one."""

from datetime import timedelta

import numpy as np
import pandas as pd
import pytest
from sluice_components.dataset import write_frame
from sluice_components.errors import TrainingError
from sluice_components.origins import fits, stage, timeline
from sluice_components.origins.choice import Variant, choose_variant
from sluice_components.origins.stage import validate_history
from sluice_components.split_plan import parse_plan
from sluice_components.train.recent_rows import select_recent
from sluice_package.objective import Goal, Objective
from sluice_pipelines.arguments import build_arguments
from support.models.stages import build_project

START = pd.Timestamp("2024-01-01")
AMOUNT = Objective(goal=Goal.AMOUNT, loss="absolute")


def draw(days=200, drift=0.02):
    """Return hourly rows whose slope grows. A longer table begins with the same rows."""
    x, noise = np.random.default_rng(0).normal(size=(24 * days, 2)).T
    hours = np.arange(24 * days)
    times = START + pd.to_timedelta(hours, unit="h")
    return pd.DataFrame({"time": times, "x": x, "y": (1 + drift * hours / 24) * x + 0.3 * noise})


def describe(rows, **sections):
    usual = {"time": "time", "refit": True, "split": {"method": "temporal", "holdout": 0.2}}
    return build_project(rows, "y", **usual | sections)


@pytest.fixture
def validate(tmp_path):
    def run(rows, *, champion=None, latest=None, objective=AMOUNT, **sections):
        project = describe(rows, **sections)
        write_frame(rows, tmp_path / "clean")
        plan, earlier = parse_plan(build_arguments(project).plan), (champion, latest)
        given = dict(zip(("champion", "latest"), earlier, strict=True))
        return validate_history(str(tmp_path / "clean"), project, plan, objective, **given)

    return run


@pytest.fixture
def fitted(monkeypatch):
    """The rows of each fit."""
    calls, train = [], fits.train
    monkeypatch.setattr(fits, "train", lambda rows, **kw: calls.append(rows) or train(rows, **kw))
    return calls


def test_refits_that_follow_a_drift_are_safe_and_beat_a_constant(validate, fitted):
    found = validate(draw())
    assert (found.proof.verdict, found.choice.every_days) == ("Safe", 7)
    assert all(one.loss < one.naive_loss for one in found.origins)
    assert found.origins[-1].end == found.last_day
    assert len(fitted) == len(found.origins) == 8


def test_refits_that_gain_nothing_are_safe_but_less_frequent(validate):
    found = validate(draw(drift=0), refit_window="auto")
    assert (found.proof.verdict, found.choice.every_days) == ("Safe", 28)
    assert found.choice.window_days is None


@pytest.mark.parametrize(
    ("objective", "metric"),
    [
        (Objective(goal=Goal.CLASSIFY), "error rate"),
        (Objective(goal=Goal.DETECT, has_probabilities=True), "Brier score"),
    ],
)
def test_a_classifier_is_measured_by_its_objective(validate, objective, metric):
    rows = draw(drift=0)
    found = validate(rows.assign(y=(rows["y"] > 1).astype(int)), objective=objective)
    last = found.origins[-1]
    assert (found.metric, set(last.predictions.shares)) == (metric, {"0", "1"})
    share = last.data.labels.shares["1"]
    constant = share if metric == "error rate" else share * (1 - share)
    assert last.loss < last.naive_loss == pytest.approx(constant, abs=0.005)


@pytest.mark.parametrize("days", [1, 30])
def test_nothing_sees_a_label_before_it_arrives(validate, days):
    rows, settings = draw(330), {"label_delay": f"{days}d", "refit_window": "auto"}
    honest = validate(rows, **settings)

    def replay(first_wrong):
        wrong = rows.assign(y=rows["y"].where(rows["time"] < first_wrong, 100 - rows["y"]))
        last = validate(wrong, **settings).origins[-1]
        return last.variant, last.predictions, last.change

    last = honest.origins[-1]
    unknown = pd.Timestamp(last.start) - timedelta(days=days)
    assert replay(unknown) == (last.variant, last.predictions, last.change)
    assert replay(unknown - timedelta(hours=1))[1] != last.predictions


def test_a_choice_waits_for_the_labels_of_its_evidence(validate):
    def extend(delay):
        settings = {"refit_window": "auto", "label_delay": delay}
        return validate(draw(207), latest=validate(draw(), **settings), **settings)

    prompt, late = extend("0s"), extend("1d")
    assert prompt.origins[-1].variant.startswith("the newest 28 days")
    assert late.origins[-1].variant.startswith("all rows")
    assert late.choice.window_days == 28
    assert "against" in late.choice.reasons[0]


@pytest.mark.parametrize("expired", [0, 7], ids=["growing", "sliding"])
def test_a_routine_run_adds_one_origin_with_two_fits(validate, fitted, expired):
    first = validate(draw())
    fitted.clear()
    rows = draw(207)[24 * expired :]
    second = validate(rows, champion=first)
    assert (second.origins[:-1], second.proof.verdict, len(fitted)) == (first.origins, "Safe", 2)
    assert (second.recipe, second.against_champion) == (first.recipe, None)
    assert validate(rows, champion=first, latest=second) == second
    assert len(fitted) == 2


def test_rows_that_expire_within_the_first_day_are_not_rewritten_rows(validate):
    assert validate(draw(207)[5:], champion=validate(draw())).proof.verdict == "Safe"


@pytest.mark.parametrize("column", ["x", "y"])
def test_rewritten_rows_are_measured_again_and_prove_nothing(validate, column):
    first, rows = validate(draw()), draw(207)
    rows.loc[24 * 100, column] += 1
    second = validate(rows, champion=first)
    assert (second.proof.verdict, second.proof.cause) == (None, "RewrittenRows")
    assert all(
        one.end <= rows["time"][2400].date() for one in second.origins if one in first.origins
    )
    assert validate(rows, champion=first, latest=second).proof == second.proof


def test_late_labels_of_the_newest_rows_keep_the_proof(validate):
    first = validate(draw().drop(index=range(24 * 195, 24 * 200, 2)))
    second = validate(draw(207), champion=first)
    assert second.proof.verdict == "Safe"
    assert first.origins[-1] not in second.origins


def test_a_short_history_costs_no_fit(validate, fitted):
    found = validate(draw(31))
    assert (found.proof.verdict, found.proof.cause, fitted) == (None, "ShortHistory", [])


@pytest.mark.parametrize(
    ("rows", "time", "verdict"),
    [(1, "1900-01-01", "Safe"), (1, "9999-12-31", "Safe"), (9, None, "Safe"), (4800, None, None)],
)
def test_stray_and_missing_times_do_not_fail_the_training(validate, rows, time, verdict):
    table = draw().astype({"time": "datetime64[us]"})
    table.loc[: rows - 1, "time"] = pd.Timestamp(time)
    assert validate(table, split={"method": "random", "holdout": 0.2}).proof.verdict == verdict


@pytest.mark.parametrize(("day", "verdict"), [(60, "Safe"), (170, None)])
def test_only_a_recent_gap_prevents_a_proof(validate, day, verdict):
    found = validate(draw().drop(index=range(24 * day, 24 * (day + 21))))
    assert (found.proof.verdict, found.proof.cause) == (verdict, None if verdict else "Gap")


def test_a_failed_fit_prevents_a_proof_and_is_retried(validate, monkeypatch):
    train = fits.train

    def fail_once(rows, **settings):
        if 2000 < len(rows) < 2600:
            raise TrainingError("out of memory", code="FitFailed")
        return train(rows, **settings)

    with monkeypatch.context() as patch:
        patch.setattr(fits, "train", fail_once)
        failed = validate(draw())
    assert (failed.proof.verdict, failed.proof.cause) == (None, "FitFailed")
    assert validate(draw(), latest=failed).proof.verdict == "Safe"


def test_a_library_upgrade_is_another_recipe_and_reuses_no_loss(validate, fitted, monkeypatch):
    first, version = validate(draw()), stage.version
    monkeypatch.setattr(stage, "version", lambda name: "99" if name == "numpy" else version(name))
    second = validate(draw(), champion=first)
    assert second.recipe != second.champion_recipe
    assert (second.list_changes(first), len(fitted)) == (["numpy"], 16)
    assert second.against_champion.verdict == "Safe"


@pytest.mark.parametrize("file", ["team_code.py", "team_code/__init__.py"])
def test_an_edited_library_is_another_recipe_even_with_the_same_version(
    tmp_path, monkeypatch, file
):
    (tmp_path / "team_code").mkdir()
    (tmp_path / file).write_text("FACTOR = 1")
    monkeypatch.syspath_prepend(tmp_path)
    source = "def add(rows):\n    import absent, team_code\n    return rows * team_code.FACTOR"
    features = {"numeric": ["x"], "function": {"name": "own.add", "source": source}}
    project = describe(draw(9), features=features)
    before = stage.list_parts(project)
    (tmp_path / "unrelated.py").touch()
    assert stage.list_parts(project) == before
    (tmp_path / file).write_text("FACTOR = 0")
    assert stage.list_parts(project) != before


def test_a_worse_recipe_is_harm_against_the_champions(validate):
    estimator = {"class": "sklearn.linear_model.Ridge", "parameters": {"alpha": 1e5}}
    found = validate(draw(207), champion=validate(draw()), estimator=estimator)
    assert found.against_champion.verdict == "Harm"


def test_rules_and_the_label_delay_are_not_part_of_the_recipe(validate):
    rule = {"metric": "r2", "minimum": 0.1}
    assert validate(draw(9)).recipe == validate(draw(9), label_delay="2d", acceptance=[rule]).recipe


@pytest.mark.parametrize(
    "sections", [{"refit": False}, {"reserve": {"share": 0.1}}, {"reviewed": {}}], ids=str
)
def test_a_model_that_the_origins_do_not_simulate_has_no_proof(validate, sections):
    found = validate(draw(), **sections)
    assert (found.proof.verdict, found.proof.cause) == (None, "Unsupported")
    assert found.origins


def test_a_large_table_is_sampled_but_counted_in_full(validate, fitted, monkeypatch):
    monkeypatch.setattr(timeline, "MAX_ROWS", 2000)
    assert validate(draw()).known_rows == 4800
    assert max(map(len, fitted)) < 2000


def test_the_choice_follows_a_lasting_gain_but_not_noise(validate):
    variants, origin = [Variant(None, "full"), Variant(28, "full")], validate(draw()).origins[0]

    def replay(gains) -> list[Variant]:
        losses = [{str(variants[0]): 1.0, str(variants[1]): 1 - gain} for gain in gains]
        origins = [origin.model_copy(update={"variant_losses": x}) for x in losses]
        return [choose_variant(variants, origins[:n])[0] for n in range(len(gains))]

    assert set(replay([0.2, -0.2] * 20)) == {variants[0]}
    assert replay([0.02, -0.02] * 5 + [0.5, 0])[-1] == variants[1]
    lasting = replay([0.2, -0.2] * 5 + [0.35, -0.05] * 15)
    assert lasting == sorted(lasting, key=variants.index)
    assert lasting[-1] == variants[1]


def test_a_window_keeps_a_rare_class_and_ignores_a_stray_date():
    rows = draw().assign(y=lambda rows: (rows.index % 24 == 0).astype(int))
    rows.loc[1, "time"] = pd.Timestamp("2099-01-01")
    given = {"time": "time", "features": describe(rows).features}
    assert len(select_recent(rows, 28, classes=None, **given)) == pytest.approx(28 * 24, abs=12)
    assert select_recent(rows, 28, classes="y", **given)["y"].sum() == 100
