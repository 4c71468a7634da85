"""`sluice.compare` gives the right verdict, or names what is wrong with its input."""

import json
from functools import partial

import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pytest
import sluice
from sklearn import metrics
from sluice.errors import InvalidInputError
from support.compare import build_rows

ROWS = build_rows()
CLASSES = {"label": "y", "stable": "old", "candidate": "new"}
SCORES = {"stable": "p_old", "candidate": "p_new"}
AMOUNTS = {"label": "amount", "stable": "a_old", "candidate": "a_new"}
SHIFTED = ROWS.region.shift()


def compare(data=ROWS, **options):
    return sluice.compare(data, **CLASSES | {"time": "none"} | options)


def with_total(columns):
    return pd.concat([ROWS[columns], ROWS[columns].sum().to_frame().T], ignore_index=True)


def with_placeholders(value):
    return ROWS.amount.mask(ROWS.index % 20 == 0, value)


def with_cell(column, value):
    return ROWS[column].astype(object).mask(ROWS.index == 7, value)


@pytest.mark.parametrize(
    ("options", "worse", "metric"),
    [
        ({}, "bad", "Accuracy"),
        (SCORES, "p_bad", "BrierScore"),
        (SCORES | {"threshold": 0.5}, "p_bad", "Accuracy"),
        (SCORES | {"objective": "detect"}, "p_bad", "Detection"),
        (AMOUNTS, "a_bad", "MeanSquaredError"),
        (AMOUNTS | {"loss": "absolute"}, "a_bad", "MeanAbsoluteError"),
    ],
)
def test_an_equal_model_is_safe_and_a_worse_one_is_harm(options, worse, metric):
    equal, harmful = (
        compare(**options, time="day"),
        compare(**options | {"candidate": worse}, time="day"),
    )
    assert (equal.verdict, harmful.verdict, equal.gates[0].metric) == ("Safe", "Harm", metric)
    assert (bool(equal), bool(harmful)) == (True, False)
    assert equal.gates[0].low < equal.gates[0].loss < equal.gates[0].high < equal.gates[0].margin
    assert harmful.gates[0].low > harmful.gates[0].tolerance
    assert "28 days" in equal.coverage
    json.dumps(harmful.to_dict(), allow_nan=False)


def test_the_metrics_are_those_of_scikit_learn():
    rows = ROWS.round({"p_new": 2})  # with ties
    found = (
        compare(rows, stable_proba="p_old", candidate_proba="p_new").metrics
        | compare(**AMOUNTS).metrics
    )
    assert {name: one["candidate"] for name, one in found.items()} == pytest.approx(
        {
            "accuracy": metrics.accuracy_score(rows.y, rows.new),
            "recall": metrics.recall_score(rows.y, rows.new),
            "precision": metrics.precision_score(rows.y, rows.new),
            "brier_score": metrics.brier_score_loss(rows.y, rows.p_new),
            "roc_auc": metrics.roc_auc_score(rows.y, rows.p_new),
            "mean_squared_error": metrics.mean_squared_error(rows.amount, rows.a_new),
            "mean_absolute_error": metrics.mean_absolute_error(rows.amount, rows.a_new),
            "bias": (rows.a_new - rows.amount).mean(),
        }
    )


@pytest.mark.parametrize(
    ("options", "measure"),
    [
        ({}, metrics.mean_squared_error),
        ({"loss": "absolute"}, metrics.mean_absolute_error),
        ({"quantile": 0.9}, partial(metrics.mean_pinball_loss, alpha=0.9)),
    ],
)
def test_the_weighted_loss_includes_outliers(options, measure):
    rows = ROWS.assign(a_new=with_cell("a_new", 90_000).astype(float))
    result = compare(rows, **AMOUNTS, **options, weight="store")
    expected = measure(rows.amount, rows.a_new, sample_weight=rows.store)
    assert result.metrics["weighted_loss"]["candidate"] == pytest.approx(expected)
    assert result.gates[0].figures[0].candidate == pytest.approx(expected)


def test_daily_losses_are_the_differences_of_accuracy():
    lost = (ROWS.old == ROWS.y).astype(int) - (ROWS.bad == ROWS.y)
    days = compare(candidate="bad", time="day").days
    assert {one.day: one.loss for one in days} == pytest.approx(
        lost.groupby(ROWS.day.astype(str)).mean().to_dict()
    )


def test_every_kind_of_input_gives_the_same_result(tmp_path):
    ROWS.to_parquet(tmp_path / "rows.parquet")
    ROWS.to_csv(tmp_path / "rows.csv", sep=";", decimal=",", date_format="%d.%m.%Y")
    ROWS.to_csv(tmp_path / "plain.csv")
    options = {"time": "day", "group": "store", "segments": "region", **SCORES}
    expected, polars = compare(**options), pl.from_pandas(ROWS.astype({"region": "category"}))
    tables = (polars, polars.lazy(), pa.table(ROWS), ROWS.to_dict("list"), ROWS.set_index("day"))
    for data in (*tables, ROWS.sample(frac=1, random_state=1), *tmp_path.iterdir()):
        found = compare(data, **options)
        assert (found.message, found.gates[0].high) == (
            expected.message,
            pytest.approx(expected.gates[0].high),
        )
    arrays = list(ROWS.y), ROWS[["p_old"]].to_numpy(), polars["p_new"]
    assert (
        sluice.compare(*arrays, time=ROWS.day, group=ROWS.store, segments=ROWS.region) == expected
    )


def write_prices(folder, decimals, separators=".,"):
    """Write prices around 1,000, with these numbers of decimals for labels and predictions."""
    prices = ROWS[list(AMOUNTS.values())] * 10
    prices = prices.round(dict(zip(prices, (decimals[0], decimals[1], decimals[1]), strict=True)))
    signs = str.maketrans(",.", separators)
    texts = {
        name: [f"{one:,.{decimals[name != 'amount']}f}".translate(signs) for one in prices[name]]
        for name in prices
    }
    pd.DataFrame(texts).to_csv(folder / "prices.csv", sep=";", index=False)
    return folder / "prices.csv", compare(prices, **AMOUNTS, objective="amount").metrics


@pytest.mark.parametrize("separators", [".,", ",."])
def test_other_columns_show_that_a_label_has_a_thousands_separator(tmp_path, separators):
    path, expected = write_prices(tmp_path, (0, 2), separators)

    assert compare(path, **AMOUNTS).metrics == expected


def test_a_point_that_may_separate_thousands_must_be_declared(tmp_path):
    path, expected = write_prices(tmp_path, (0, 0))

    with pytest.raises(InvalidInputError, match=r"prices.csv:\d+: '1\.\d{3}' in column 'amount'"):
        compare(path, **AMOUNTS)
    declared = compare(path, **AMOUNTS, objective="amount", source={"thousands": "."})
    assert declared.metrics == expected


def test_predictions_with_three_decimals_need_no_declaration(tmp_path):
    rows = ROWS[["a_old", "a_new"]].round(3).assign(amount=ROWS.amount.round().astype(int))
    rows.to_csv(tmp_path / "rows.csv", float_format="%.3f")

    assert compare(tmp_path / "rows.csv", **AMOUNTS).metrics == compare(rows, **AMOUNTS).metrics


@pytest.mark.parametrize(
    "times",
    [
        ROWS.day.dt.strftime("%m/%d/%Y"),
        ROWS.day.dt.strftime("%d %b %Y"),
        ROWS.day.dt.strftime("%Y%m%d").astype(int),
        ROWS.day.dt.strftime("%Y-%m-%dT09:00:00+09:00"),
        ROWS.day.dt.tz_localize("Asia/Tokyo"),
        ROWS.day.dt.date,
        ROWS.day.dt.to_period("D"),
        ROWS.day.astype("datetime64[s]").astype(int),
        ROWS.day.astype("datetime64[ms]").astype(int) * 1.0,
        ROWS.day.astype("datetime64[ns]").astype(int),
        (ROWS.day - pd.Timestamp("1899-12-30")).dt.days,
        (ROWS.day - pd.Timestamp("1970-01-01")).dt.days,
    ],
    ids=lambda times: str(times[0]),
)
def test_times_may_be_spelled_in_other_ways(times):
    assert compare(time=times).days == compare(time="day").days


@pytest.mark.parametrize("names", [(False, True), (0.0, 1.0), ("No", " YES"), ("0.0", "1.0")])
def test_classes_may_be_spelled_differently(names):
    assert compare(candidate=ROWS.new.map(dict(enumerate(names)))) == compare()


def test_both_unicode_forms_of_a_name_are_one_group():
    assert (
        "cover 1 group" in compare(group=np.resize(["caf\xe9", "cafe\u0301"], len(ROWS))).coverage
    )


def test_a_rare_class_is_judged_by_recall():
    rows = ROWS[(ROWS.y == 0) | (ROWS.index % 12 == 0)][["y", "old"]].map(
        ["ok", "fraud"].__getitem__
    )
    result = compare(rows.assign(new="OK"))
    assert (result.verdict, result.objective, result.positive) == ("Harm", "detect", "fraud")


def test_many_classes_may_differ_only_in_case():
    labels = np.tile(["a", "A", "b"], 500)
    assert sluice.compare(labels, labels, np.strings.lower(labels)).verdict == "Harm"


@pytest.mark.parametrize(
    ("options", "need"),
    [
        ({"time": ["2026-03-01"] * len(ROWS)}, "more day"),
        ({"time": ROWS.day.where(ROWS.index % 100 == 0, "2026-03-01")}, "under 1% of"),
        ({"group": ["north"] * len(ROWS)}, "more group"),
        ({"data": ROWS[:100]}, "more labels"),
        ({"data": ROWS[:5], "candidate": ROWS.old[:5]}, "more labels"),
        ({"stable": 0 * ROWS.old, "candidate": 0 * ROWS.new, "objective": "detect"}, "recall is 0"),
        ({"margin": 0.0001}, "more labels"),
        ({"candidate": ROWS.bad.where(ROWS.bad == ROWS.old)}, "missing predictions"),
        ({"candidate": "bad", "time": ROWS.day.where(ROWS.bad == ROWS.old)}, "missing times"),
        ({"candidate": "bad", "label": ROWS.y.where(ROWS.bad == ROWS.old)}, "missing labels"),
        ({"candidate": "bad", "label": 1 - ROWS.y}, "same coding"),
        ({"candidate": "bad", "stable": 1 - ROWS.old}, "same coding"),
        ({"label": ROWS.y.shift()}, "same rows"),
        ({"label": "region", "stable": SHIFTED, "candidate": SHIFTED}, "same rows"),
        (AMOUNTS | {"label": ROWS.amount.shift()}, "same rows"),
        (AMOUNTS | {"label": -ROWS.amount}, "same coding and sign"),
        (AMOUNTS | {"label": np.log(ROWS.amount)}, "same unit"),
        (AMOUNTS | {"candidate": "a_bad", "stable": ROWS.a_old * 100}, "same unit"),
        (AMOUNTS | {"candidate": "a_bad", "label": with_placeholders(-999)}, "placeholder"),
        (AMOUNTS | {"candidate": "a_bad", "label": with_placeholders(9999.9)}, "placeholder"),
        (SCORES | {"data": pd.concat([ROWS[:60]] * 90)}, "remove the duplicates"),
        (
            AMOUNTS | {"data": ROWS[:60].sample(5000, replace=True, random_state=1)},
            "remove the duplicates",
        ),
    ],
)
def test_rows_that_cannot_prove_safety_are_inconclusive(options, need):
    result = compare(**options)
    assert result.verdict == "Inconclusive"
    assert need in result.need
    assert need in result.to_html()
    assert result.gates[0].verdict != "Safe"


@pytest.mark.parametrize(
    "options",
    [
        {"label": with_placeholders(0)},
        {"label": ROWS.amount.clip(lower=99)},
        {"label": with_cell("amount", 9999)},
        {"label": 99.0 * ROWS.y * (ROWS.index % 10 == 0), "stable": 9.9 * ROWS.p_old},
    ],
)
def test_zeros_caps_outliers_and_prices_are_no_placeholders(options):
    assert "placeholder" not in compare(**AMOUNTS | {"objective": "amount"} | options).message


@pytest.mark.parametrize(
    ("options", "note"),
    [
        ({"group": ROWS.index}, "groups nothing"),
        ({"group": with_cell("store", None)}, "empty in 1 row"),
        ({"time": with_cell("day", None)}, "1 row without a time"),
        ({"time": ROWS.day.dt.day}, "read as days"),
        ({"time": ROWS.index // 8}, "read as days"),
        ({"data": ROWS.assign(yr=ROWS.day.dt.day[1:] + 1990), "time": "yr"}, "read as years"),
        ({"stable": with_cell("old", None)}, "1 row without both predictions"),
        (AMOUNTS | {"stable": with_cell("a_old", 900)}, "limits outlying errors"),
        (AMOUNTS | {"candidate": ROWS.a_new.where(ROWS.index % 4 > 0, ROWS.amount)}, "memorized"),
        ({"candidate": ROWS.old}, "identical predictions"),
        ({"candidate": ROWS.y}, "equal the labels"),
        ({"stable": ROWS.old.shift()}, "stable's predictions are no better than chance"),
        (SCORES | {"data": pd.concat([ROWS] * 2)}, "duplicated rows"),
        (SCORES | {"objective": "classify"}, "Change this with `threshold`"),
    ],
)
def test_assumptions_are_noted(options, note):
    result = compare(**options)
    assert result.verdict == "Safe"
    assert note in repr(result)


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ({"label": "z"}, "no column 'z'"),
        ({"label": None}, "`label` is required"),
        ({"candidate": "y"}, "three different columns"),
        ({"data": ROWS[:0]}, "has no values"),
        ({"candidate": [1, 0]}, "different numbers of rows"),
        ({"candidate": ROWS.new[::-1]}, "different order"),
        ({"candidate": np.ones((len(ROWS), 2))}, "predict_proba"),
        ({"label": ROWS.y.where(ROWS.y == 1)}, "every label"),
        ({"label": with_cell("y", "maybe")}, "position 7: 'maybe'"),
        ({"candidate": ROWS.new.map({0: "stay", 1: "churn"})}, "not a class of the labels"),
        ({"candidate": ROWS.new + 1}, "'2' in column 'candidate'"),
        ({"candidate": "p_new"}, "'p_new' holds scores"),
        ({"threshold": 0.3}, "classes already"),
        ({"positive": "fraud"}, "`positive` is 'fraud'"),
        ({"margin": 2}, "between 0 and 1"),
        ({"objective": "auc"}, "must be one of"),
        ({"stable_proba": "p_old"}, "used together"),
        ({"time": with_cell("day", "soon")}, "position 7: 'soon'"),
        ({"time": ["01/02/2026"] * len(ROWS)}, "`source={'dates': 'day-first'}`"),
        ({"time": ROWS.index}, "day numbers"),
        ({"data": ROWS.assign(hour=ROWS.index % 24), "time": "hour"}, "day numbers"),
        ({"time": ROWS.index % 24 * 100 + ROWS.index % 60}, "day numbers"),
        ({"source": {"date": "x"}}, "unknown option"),
        (SCORES | {"candidate": 100 * ROWS.p_new}, "not a probability"),
        (SCORES | {"label": 1 - ROWS.y}, "lower for the class '1'"),
        (SCORES | {"label": ROWS.y.map({0: "ok", 1: "fraud"})}, "`positive`"),
        (SCORES | {"label": with_cell("y", -1)}, "seems to hold probabilities"),
        (SCORES | {"label": "region"}, "exactly two classes"),
        ({"label": "p_old", "stable": "y", "candidate": "p_bad"}, "swap these columns"),
        ({"data": with_total(["y", "old", "new"])}, "sum of the column"),
        (AMOUNTS | {"data": with_total(list(AMOUNTS.values()))}, "sum of the column"),
        (AMOUNTS | {"candidate": with_cell("a_new", np.inf)}, "not a finite number"),
        (AMOUNTS | {"candidate": with_cell("a_new", 1e300)}, "position 7"),
        (AMOUNTS | {"data": ROWS[list(AMOUNTS.values())].round()}, "`objective='amount'`"),
    ],
)
def test_bad_input_is_rejected_with_its_cause(options, cause):
    with pytest.raises(InvalidInputError) as caught:
        compare(**options)
    assert cause in str(caught.value)


def test_harm_to_a_segment_is_named_and_escaped():
    is_small = ROWS.index % 25 == 0
    result = compare(
        candidate=ROWS.y.mask(is_small, 1 - ROWS.y),
        segments={"shop": np.where(is_small, "<b>", "large"), "amount": "amount"},
    )
    assert (result.verdict, result.gates[0].loss < 0) == ("Harm", True)
    assert "shop=<b>" in result.message
    assert len(result.gates[0].segments) == 2 + 4
    assert "<b>" not in result.to_html() + result._repr_html_()


def test_the_confidence_of_the_predicted_class_equals_the_probability_of_one_class():
    columns = {"candidate": "bad", "stable_proba": "p_old", "candidate_proba": "p_bad"}
    confidences = {one: np.maximum(ROWS[one], 1 - ROWS[one]) for one in ("p_old", "p_bad")}
    found, expected = compare(ROWS.assign(**confidences), **columns), compare(**columns)
    assert found.metrics["brier_score"] == pytest.approx(expected.metrics["brier_score"])


@pytest.mark.parametrize("decimals", [1, 2, 3])
def test_repeated_predictions_of_different_rows_are_not_copies(decimals):
    rare = ROWS[["y", "p_old", "p_new"]].round(decimals)
    rare["amount"] = ROWS.amount * (ROWS.p_old > 0.98)
    for options in (SCORES, AMOUNTS | {"stable": "p_old", "candidate": "p_new"}):
        assert "duplicated" not in repr(compare(rare, **options))


def test_a_quantile_need_not_follow_the_labels():
    limits = 1.28 * ROWS.p_old
    returns = ROWS.p_old * np.random.default_rng(1).normal(size=len(ROWS))
    assert sluice.compare(returns, limits, limits * 1.001, quantile=0.9).verdict == "Safe"


def test_a_file_name_may_have_a_colon(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    ROWS[["y", "old", "new"]].to_csv("run-10:00.csv")
    assert compare("run-10:00.csv") == compare("run-10:*.csv") == compare()


@pytest.mark.parametrize("start", ["postgresql:/reader", "reader"])
def test_a_mistyped_url_does_not_show_its_password(tmp_path, start):
    for read in (compare, sluice.Client(home=tmp_path).import_labels):
        with pytest.raises(sluice.SluiceError, match=r"db\.example") as caught:
            read(f"{start}:S3cr3tPw@db.example:5432/shop")
        assert "S3cr3tPw" not in str(caught.value)


def test_a_loss_of_recall_has_no_bound_above_all_of_it():
    rng = np.random.default_rng(0)
    day, y = rng.integers(8, size=400), rng.integers(2, size=400)
    right = {"stable": 0.75, "candidate": 0.45 + 0.55 * np.sort(rng.random(8))[day]}
    models = {name: np.where(rng.random(400) < one, y, 1 - y) for name, one in right.items()}

    found = sluice.compare(label=y, time=day, objective="detect", **models)

    assert found.gates[0].high is None
    assert "proven to be below" not in found.message
