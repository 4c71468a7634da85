"""Rules that no cell breaks alone."""

from datetime import datetime

import pandas as pd
import pytest
from sluice_components.dataset import read_frame, write_frame
from sluice_components.errors import ContractError
from sluice_components.project.config import Quality, TableRules
from sluice_components.validate.report import format_report
from sluice_components.validate.stage import parse_contract, validate
from support.data.tables import contract

SCHEMA = contract(
    shop="integer",
    receipt="string",
    start="timestamp",
    end={"type": "timestamp", "nullable": True},
    price={"type": "float", "maximum": 100},
)


def table(**changes):
    columns = {
        "shop": [1, 1, 2, 2],
        "receipt": ["a", "b", "a", "b"],
        "start": pd.to_datetime(["2024-01-01", "2024-01-02", "2024-01-03", "2024-01-04"]),
        "end": pd.to_datetime(["2024-01-02", None, "2024-01-03", "2024-01-05"]),
        "price": [10.0, 20.0, 30.0, 40.0],
    }
    return pd.DataFrame(columns | changes)


@pytest.fixture
def run(tmp_path):
    def run(frame, now=None, **quality):
        raw, clean, bad = (tmp_path / name for name in ("raw", "clean", "bad"))
        write_frame(frame, raw)
        rules = TableRules(quality=Quality(**quality), time="start", now=now)
        report = validate(raw, SCHEMA, clean=clean, quarantine=bad, rules=rules)
        return report, read_frame(clean), read_frame(bad)

    return run


def test_a_row_that_contradicts_itself_goes_to_quarantine(run):
    late = pd.to_datetime(["2023-12-31", None, "2024-01-03", "2024-01-05"])

    _, clean, bad = run(table(end=late), compare=["end >= start", "price < 40"])

    assert len(clean) == 2
    assert bad["reasons"].tolist() == ["end: not >= start (2023-12-31)", "price: not < 40 (40.0)"]


def test_the_first_sound_row_of_a_key_stays(run):
    frame = table(shop=[1, 1, 1, 2], receipt=["a", "a", "a", "a"], price=[500.0, 1.0, 2.0, 3.0])

    _, clean, bad = run(frame, unique=[["shop", "receipt"]])

    assert clean["price"].tolist() == [1.0, 3.0]
    assert bad["reasons"].tolist() == [
        "price: above 100 (500.0)",
        "shop, receipt: not unique (1, a)",
    ]


@pytest.mark.parametrize(
    ("quality", "message"),
    [
        (
            {"mean": {"price": [30, 50]}},
            "the mean of 'price' is 25, and `quality.mean` allows 30 to",
        ),
        (
            {"std": {"price": [0, 1]}},
            "the standard deviation of 'price' is 12.9099, and `quality.std`",
        ),
        (
            {"shares": {"receipt": {"a": [0.6, 1]}}},
            "the share of 'a' in 'receipt' is 0.5, and `quality.shares` allows 0.6 to 1",
        ),
        (
            {"freshness": "7d"},
            "the age of the newest row is 28 days, and `quality.freshness` allows at most 7 days",
        ),
    ],
)
def test_a_table_with_a_figure_out_of_range_is_refused(run, quality, message):
    with pytest.raises(ContractError) as refused:
        run(table(), now=datetime(2024, 2, 1), **quality)  # noqa: DTZ001 - as tables have it

    assert message in str(refused.value)


def test_a_missing_day_is_named_and_a_month_that_is_whole_passes(run):
    gap = pd.to_datetime(["2024-01-01", "2024-01-02", "2024-01-04", "2024-01-05"])

    assert run(table(start=gap), frequency="month")[0].figures[0].passed
    with pytest.raises(
        ContractError, match=r"1 of 5, the first 2024-01-03, and `quality.frequency`"
    ):
        run(table(start=gap), frequency="day")


def test_figures_stand_in_the_report(run):
    page = format_report(run(table(), mean={"price": [20, 30]})[0])

    assert "| the mean of 'price' | 25 | 20 to 30 | yes |" in page


def test_rules_travel_behind_the_columns():
    columns = [{"name": "age", "type": "integer"}]

    assert parse_contract(columns)[1] == TableRules()
    schema, rules = parse_contract([*columns, {"quality": {"unique": ["age"]}, "unused": ["x"]}])
    assert (len(schema.columns), rules.quality.unique, rules.unused) == (1, (("age",),), ("x",))
