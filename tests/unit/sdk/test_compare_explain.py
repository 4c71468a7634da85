"""`sluice compare --explain` finds where the candidate is worse, and invents nothing."""

import json

import numpy as np
import pandas as pd
import pytest
import sluice
from sluice_cli.main import app
from typer.testing import CliRunner

ROLES = {"label": "y", "stable": "old", "candidate": "new"}
MARKUP = "<script>[red]x[/]</script>"


def build_rows(is_broken, count=6000, seed=0):
    """Two equal classifiers, but the candidate guesses on the broken rows."""
    rng = np.random.default_rng(seed)
    rows = pd.DataFrame(
        {
            "region": rng.choice(["north", "south", "east", "west", MARKUP], count),
            "age": rng.integers(18, 90, count),
            "income": np.where(rng.random(count) < 0.1, np.nan, rng.lognormal(10, 1, count)),
            "shop": rng.integers(0, 150, count),
            "y": rng.choice(list("abcdefgh"), count),
        }
    )
    broken = np.asarray(is_broken(rows))
    for name, wrong in (("old", 0.1), ("new", np.where(broken, 0.9, 0.1))):
        guesses = rng.choice(list("abcdefgh"), count)
        rows[name] = np.where(rng.random(count) < wrong, guesses, rows["y"])
    return rows


def explain(rows, **options):
    return sluice.compare(rows, **ROLES, explain=True, **options)


def run(rows, folder, *words):
    rows.to_csv(folder / "rows.csv", index=False)
    roles = [f"--{key}={name}" for key, name in ROLES.items()]
    result = CliRunner().invoke(app, ["compare", str(folder / "rows.csv"), *roles, *words])
    assert result.exit_code == 0, result.output
    return result.stdout


@pytest.mark.parametrize(
    ("fault", "where"),
    [
        ("region == 'north'", 'region = "north"'),
        ("age >= 70", "age >= 70"),
        ("income != income", "income is missing"),
        ("region == 'east' and age < 40", 'age < 40 and region = "east"'),
        ("shop == 17", "shop = 17"),
        ("y == 'c'", 'label = "c"'),
    ],
)
def test_planted_fault_is_the_only_finding(fault, where):
    (found,) = explain(build_rows(lambda rows: rows.eval(fault))).explanation
    assert found.where == where


@pytest.mark.parametrize(
    ("days", "where"),
    [((20, 35), ["2026-01-21 <= date <= 2026-02-04"]), ((20, 21), []), ((0, 0), [])],
)
def test_a_range_of_dates_is_a_finding_but_one_day_is_not(days, where):
    numbers = np.arange(6000) // 100
    rows = build_rows(lambda _: np.isin(numbers, range(*days)))
    rows["day"] = pd.to_datetime(numbers, unit="D", origin="2026-01-01")
    assert [one.where for one in explain(rows, time="day").explanation] == where


@pytest.mark.parametrize("is_text", [False, True])
def test_input_with_dates_is_searched_by_range(is_text):
    days = pd.to_datetime(np.arange(6000) % 60, unit="D", origin="2025-01-01").to_series()
    days.iloc[::7] = pd.NaT
    rows = build_rows(lambda _: days >= "2025-02-15")
    rows["signup"] = (days.dt.strftime("%Y-%m-%d") if is_text else days).to_numpy()
    rows["day"] = pd.to_datetime(rows.index // 100, unit="D", origin="2026-01-01")
    (found,) = explain(rows, time="day").explanation
    assert found.where == "signup >= 2025-02-15"
    assert found.example_rows[0]["signup"].startswith("2025-0")


def test_json_has_figures_that_pandas_reproduces(tmp_path):
    rows = build_rows(lambda rows: rows["region"] == "north")
    (found,) = json.loads(run(rows, tmp_path, "--explain", "-o", "json"))["explanation"]
    north = rows[rows["region"] == "north"]
    assert found["rows"] == len(north)
    assert found["candidate"] == pytest.approx((north["new"] != north["y"]).mean())
    assert found["loss_share"] > 0.9
    assert rows.iloc[found["examples"]].eval("region == 'north' and old == y != new").all()


def test_broken_classes_are_named_without_the_option(tmp_path):
    rows = build_rows(lambda rows: rows["y"].isin(["b", "g"]))
    rows.loc[(rows["y"] == "b") & (rows["new"] != "b"), "new"] = "a"
    text = " ".join(run(rows, tmp_path).split())
    assert 'label in ("b", "g")' in text.replace('"g", "b"', '"b", "g"')
    assert '"b" predicted as "a"' in text


def test_explanation_changes_no_verdict():
    rows = build_rows(lambda rows: rows["age"] > 85)
    assert explain(rows).gates == sluice.compare(rows, **ROLES).gates


def test_even_loss_is_reported_as_even():
    found = explain(build_rows(lambda rows: np.arange(len(rows)) % 4 == 0))
    assert (found.explanation, found.why.is_even) == ((), True)
    assert "spread evenly" in repr(found)


def test_ids_constants_and_copies_of_the_label_are_skipped():
    rows = build_rows(lambda rows: (rows["y"] == "c") & (rows.index < 3000))
    rows = rows.assign(
        number=rows.index, key=[f"k{at}" for at in rows.index], truth=rows["y"].str.upper()
    ).assign(constant=1, empty=None, tags=[[at] for at in rows.index])
    found = explain(rows)
    assert [one.where for one in found.explanation] == ['label = "c"']
    assert '"number", "key", "truth", "constant", "empty"' in found.why.notes[0]


@pytest.mark.parametrize(("count", "categories"), [(200, 20), (20_000, 2000)])
def test_equal_models_have_no_finding(count, categories):
    rows = build_rows(lambda rows: rows["age"] < 0, count)
    found = explain(rows.assign(code=[f"c{at % categories}" for at in rows.index]))
    assert (found.explanation, found.why.is_even) == ((), False)


def test_gross_fault_is_found_in_200_rows():
    rows = build_rows(lambda rows: rows["region"] == "north", 200)
    assert explain(rows).explanation[0].where == 'region = "north"'


@pytest.mark.parametrize("role", ["time", "group"])
def test_one_unusual_day_or_group_is_no_segment(role):
    rows = build_rows(lambda rows: rows.index < 200)
    rows = rows.assign(day=rows.index // 200, weather=np.where(rows.index < 200, "storm", "calm"))
    assert explain(rows).explanation
    assert not explain(rows, **{role: "day"}).explanation


def test_markup_in_a_category_stays_text(tmp_path):
    rows = build_rows(lambda rows: rows["region"] == MARKUP)
    assert MARKUP in run(rows, tmp_path, "--explain", f"--html={tmp_path / 'report.html'}")
    page = (tmp_path / "report.html").read_text()
    assert "&lt;script&gt;[red]x[/]" in page
    assert "<script>[red]" not in page


def test_rows_without_predictions_do_not_shift_the_inputs(tmp_path):
    rows = build_rows(lambda rows: rows["region"] == "north")
    rows.loc[:99, ["y", "old", "new"]] = None
    rows.loc[200:220, "new"] = None
    (found,) = json.loads(run(rows, tmp_path, "--explain", "-o", "json"))["explanation"]
    assert found["where"] == 'region = "north"'


@pytest.mark.parametrize(
    "options",
    [
        {},
        {"threshold": 0.5},
        {"threshold": 0.5, "objective": "detect"},
        {"capacity": 0.2},
        {"weight": "age"},
    ],
)
def test_scores_are_explained_for_each_objective(options):
    rng, rows = np.random.default_rng(1), build_rows(lambda rows: rows["age"] < 0)
    chance = rng.beta(0.3, 0.6, len(rows))
    new = np.where(rows["region"] == "west", rng.permutation(chance), chance)
    rows = rows.assign(y=(rng.random(len(rows)) < chance).astype(int), old=chance, new=new)
    assert 'region = "west"' in explain(rows, **options).explanation[0].where


def test_amounts_in_another_unit_are_found_despite_a_copy_of_the_error():
    rng, rows = np.random.default_rng(1), build_rows(lambda rows: rows["age"] < 0)
    old, new = rows["age"].to_numpy() + rng.normal(0, 1, (2, len(rows)))
    y = rows["age"] + rng.normal(0, 5, len(rows))
    rows = rows.assign(y=y, old=old, new=np.where(rows["region"] == "west", 1.6 * new, new))
    found = explain(rows.assign(error=(rows["new"] - y).abs()))
    assert (found.explanation[0].where, found.why.measure) == (
        'region = "west"',
        "mean squared error",
    )


def test_large_table_is_sampled_without_the_option(monkeypatch):
    monkeypatch.setattr("sluice.services.compare.explanation._SAMPLE_ROWS", 2000)
    rows = build_rows(lambda rows: rows["y"] == "c")
    why = sluice.compare(rows, **ROLES).why
    assert (why.rows, why.notes[-1]) == (2000, "These figures are from one in 3 rows.")
    assert rows.iloc[[*why.findings[0].examples]].eval("old == y == 'c' != new").all()


@pytest.mark.parametrize("has_scores", [False, True])
def test_column_with_a_models_error_is_not_a_finding(has_scores):
    rows = build_rows(lambda rows: rows.index % 5 == 0)
    error = rows["new"] != rows["y"]
    if has_scores:
        y = rows["y"] < "e"
        old, new = ((0.1 + 0.8 * (rows[one] < "e") + rows["age"] / 1000) for one in ("old", "new"))
        rows, error = rows.assign(y=y.astype(int), old=old, new=new), abs(new - y)
    found = explain(rows.assign(error=error, right=1 - error))
    assert (found.explanation, found.why.is_even) == ((), True)


def test_input_is_a_finding_even_if_it_has_all_errors_of_both_models():
    rows = build_rows(lambda rows: rows["age"] < 0).assign(vip=lambda rows: rows["age"] < 30)
    found = explain(
        rows.assign(old=rows["y"], new=rows["y"].mask(rows["vip"], "z")).drop(columns="age")
    )
    assert found.explanation[0].columns == ("vip",)
