"""Quality rules that involve more than one cell."""

from datetime import datetime

import pandas as pd
import pytest
from sluice_components.dataset import read_frame, write_frame
from sluice_components.errors import ContractError
from sluice_components.project.quality import Quality, TableRules
from sluice_components.validate.stage import format_report, parse_contract, validate
from support.data.tables import contract
from support.messages import assert_message, raises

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


def test_a_row_that_fails_a_comparison_is_quarantined(run):
    late = pd.to_datetime(["2023-12-31", None, "2024-01-03", "2024-01-05"])

    _, clean, bad = run(table(end=late), compare=["end >= start", "price < 40"])

    assert len(clean) == 2
    assert bad["price"].tolist() == [10.0, 40.0]
    assert_message(bad["reasons"][0], "end: ", ">= start", "(2023-12-31)")
    assert_message(bad["reasons"][1], "price: ", "< 40", "(40.0)")


def test_the_first_valid_row_of_a_key_is_kept(run):
    frame = table(shop=[1, 1, 1, 2], receipt=["a", "a", "a", "a"], price=[500.0, 1.0, 2.0, 3.0])

    _, clean, bad = run(frame, unique=[["shop", "receipt"]])

    assert clean["price"].tolist() == [1.0, 3.0]
    first, second = bad["reasons"]
    assert_message(first, "price: ", 100, "(500.0)")
    assert_message(second, "shop, receipt: ", "(1, a)")


@pytest.mark.parametrize(
    ("quality", "names"),
    [
        ({"mean": {"price": [30, 50]}}, ("'price'", 25, "`quality.mean`", 30)),
        ({"std": {"price": [0, 1]}}, ("'price'", 12.9099, "`quality.std`")),
        (
            {"shares": {"receipt": {"a": [0.6, 1]}}},
            ("'a'", "'receipt'", 0.5, "`quality.shares`", 0.6, " 1"),
        ),
        ({"freshness": "7d"}, ("28 days", "`quality.freshness`", "7 days")),
    ],
)
def test_a_table_with_a_statistic_out_of_range_is_refused(run, quality, names):
    with raises(ContractError, "QualityRuleFailed", *names):
        run(table(), now=datetime(2024, 2, 1), **quality)  # noqa: DTZ001 - as tables have it


def test_a_missing_day_fails_a_daily_frequency_but_not_a_monthly_one(run):
    gap = pd.to_datetime(["2024-01-01", "2024-01-02", "2024-01-04", "2024-01-05"])

    assert run(table(start=gap), frequency="month")[0].figures[0].passed
    with raises(
        ContractError, "QualityRuleFailed", " 1", " 5", "2024-01-03", "`quality.frequency`"
    ):
        run(table(start=gap), frequency="day")


def test_statistics_appear_in_the_report(run):
    report = run(table(), mean={"price": [20, 30]})[0]

    assert report.figures[0].passed
    (row,) = (line for line in format_report(report).splitlines() if "'price'" in line)
    assert_message(row, "| 25 |", 20, 30)


def test_rules_are_parsed_from_the_entry_after_the_columns():
    columns = [{"name": "age", "type": "integer"}]

    assert parse_contract(columns)[1] == TableRules()
    schema, rules = parse_contract([*columns, {"quality": {"unique": ["age"]}, "unused": ["x"]}])
    assert (len(schema.columns), rules.quality.unique, rules.unused) == (1, (("age",),), ("x",))
