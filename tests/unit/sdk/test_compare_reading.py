"""`sluice.compare` gives the same verdict however the classes, decisions and days are written."""

import numpy as np
import pandas as pd
import polars as pl
import pytest
import sluice
from sluice.errors import InvalidInputError
from support.compare import build_rows

ROWS = build_rows()
CLASSES = {"label": "y", "stable": "old", "candidate": "new"}
SCORES = {"label": "y", "stable": "p_old", "candidate": "p_new"}


def build_loans(bad_share=0.05, count=20_000):
    """Return scores of `good`. Stable finds 80% of the bad loans, and the candidate 40%."""
    rng = np.random.default_rng(2)
    is_bad, ease = rng.random(count) < bad_share, rng.random(count)
    rows = pd.DataFrame({"y": np.where(is_bad, "bad", "good"), "constant": "good"})
    for name, recall in {"old": 0.8, "new": 0.4}.items():
        flags = np.where(is_bad, ease < recall, ease < 0.005)
        rows[name] = np.where(flags, "bad", "good")
        rows[f"p_{name}"] = np.where(flags, 20, 70) + 10 * ease
    return rows


@pytest.mark.parametrize(
    "options", [CLASSES, CLASSES | {"candidate": "constant"}, SCORES | {"threshold": 50}]
)
def test_a_common_positive_class_leaves_the_rare_one_protected(options):
    rows = build_loans()

    result = sluice.compare(rows, **options, positive="good")

    assert (bool(result), result.objective, result.positive) == (False, "detect", "bad")
    assert result.gates[0].loss > 0.4
    assert "'bad' is rare" in result.notes[0]


@pytest.mark.parametrize("bad_share", [0.05, 0.12])
def test_detecting_the_common_class_does_not_hide_a_loss_of_the_other(bad_share):
    rows, options = build_loans(bad_share), {"objective": "detect", "positive": "good"}

    worse = sluice.compare(rows, **CLASSES, **options)
    constant = sluice.compare(rows.y, rows.old, rows.constant, **options)
    equal = sluice.compare(rows.y, rows.old, rows.old, **options)

    assert (worse.verdict, equal.verdict, equal.positive) == ("Inconclusive", "Safe", "good")
    assert "the more common class" in worse.message
    assert constant.verdict != "Safe"


def test_scores_with_a_threshold_are_judged_like_their_classes():
    rows = ROWS.assign(p_new=ROWS.p_new.where(ROWS.index % 4 > 0, ROWS.p_bad))

    scores = sluice.compare(rows.y, 100 * rows.p_old, 100 * rows.p_new, threshold=50)

    assert scores == sluice.compare(rows.y, rows.p_old >= 0.5, rows.p_new >= 0.5)


@pytest.mark.parametrize(
    ("scales", "threshold"), [((1, 1), 50), ((1, 100), 50), ((100, 100), 101), ((1, 1), 0)]
)
def test_a_threshold_outside_the_scores_is_refused(scales, threshold):
    with pytest.raises(InvalidInputError, match=r"`threshold` is \d+, but the scores in 'stable'"):
        sluice.compare(ROWS.y, scales[0] * ROWS.p_old, scales[1] * ROWS.p_new, threshold=threshold)


def test_a_candidate_that_never_reaches_the_threshold_is_harm():
    assert sluice.compare(ROWS.y, ROWS.p_old, ROWS.p_new / 3, threshold=0.5).verdict == "Harm"


@pytest.mark.parametrize(("name", "suffix"), [("NA", "csv"), ("N/A", "parquet"), ("null", "csv")])
def test_a_class_that_is_spelled_like_a_missing_value_must_be_declared(tmp_path, name, suffix):
    labels = np.tile([name, "EU", "APAC"], 1000)
    rows = pd.DataFrame({"y": labels, "old": labels, "new": np.where(labels == name, "EU", labels)})
    getattr(rows, f"to_{suffix}")(path := tmp_path / f"rows.{suffix}")

    with pytest.raises(InvalidInputError, match=f"'{name}' .*'missing'"):
        sluice.compare(path, **CLASSES)
    assert sluice.compare(path, **CLASSES, source={"missing": ""}) == sluice.compare(
        rows, **CLASSES
    )
    assert sluice.compare(path, **CLASSES, source={"missing": name}).verdict == "Inconclusive"


@pytest.mark.parametrize("names", [(0, 1), ("FALSE", "TRUE")])
def test_na_among_numbers_and_truth_values_is_missing(tmp_path, names):
    rows = ROWS[["y", "old", "new"]].map(names.__getitem__).astype(object)
    rows.loc[7, ["y", "old"]] = None
    rows.to_csv(tmp_path / "rows.csv", na_rep="NA")

    assert sluice.compare(tmp_path / "rows.csv", **CLASSES).verdict == "Safe"


@pytest.mark.parametrize("rows", [ROWS.assign(new=ROWS.bad), build_loans(0.02)])
def test_many_rows_without_a_prediction_of_stable_prevent_safe(rows):
    result = sluice.compare(rows.y, rows.old.where(rows.old == rows.new), rows.new)

    assert result.verdict == "Inconclusive"
    assert "stable has no prediction for" in result.message


HOURS = pd.Series(pd.date_range("2026-03-07", "2026-03-10", len(ROWS) + 1)[:-1]).dt.floor("4h")
ZONED = HOURS.dt.tz_localize("America/Los_Angeles")


@pytest.mark.parametrize(
    ("times", "source"),
    [
        (ZONED, {}),
        (HOURS.dt.tz_localize("dateutil/Asia/Tokyo"), {}),
        (pl.from_pandas(HOURS).dt.replace_time_zone("America/Los_Angeles"), {}),
        (ZONED.astype(str), {}),
        (HOURS.dt.strftime("%Y-%m-%d %H:%M:%S+09"), {}),
        (HOURS.dt.strftime("%Y-%m-%dT%H:%M:%S.000+0530"), {}),
        (ZONED.dt.strftime("%d.%m.%Y %H:%M %z"), {"dates": "%d.%m.%Y %H:%M %z"}),
        (HOURS, {"timezone": "Asia/Tokyo"}),
        (ZONED.dt.tz_convert("UTC"), {"timezone": "America/Los_Angeles"}),
    ],
)
def test_days_are_counted_in_the_zone_of_the_times(times, source):
    result = sluice.compare(ROWS, **CLASSES, time=times, source=source)

    assert result.verdict == "Inconclusive"
    assert result.days == sluice.compare(ROWS, **CLASSES, time=HOURS.dt.date).days


@pytest.mark.parametrize("suffix", ["csv", "parquet"])
def test_a_file_keeps_the_zone_of_its_times(tmp_path, suffix):
    rows = ROWS.assign(day=ZONED.mask(ROWS.index == 7))
    getattr(rows, f"to_{suffix}")(path := tmp_path / f"rows.{suffix}")

    assert "cover 3 days" in sluice.compare(path, **CLASSES, time="day").coverage
