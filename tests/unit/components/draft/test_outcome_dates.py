"""Warnings about a date that the outcome sets, such as the day of a cancellation."""

import numpy as np
import pandas as pd
import pytest
from sluice_components.draft.infer import infer_project
from sluice_components.project.source import Source
from support.messages import assert_message

ROWS = 600
STATUS = "reservation_status_date"


@pytest.fixture
def bookings():
    """Like the public hotel bookings, with no-shows and stays without a night."""
    dice = np.random.default_rng(0)
    arrival = pd.Timestamp("2016-01-01") + pd.to_timedelta(dice.integers(0, 600, ROWS), "D")
    is_canceled, nights = dice.random(ROWS) < 0.37, dice.poisson(4, ROWS)
    offset = np.where(is_canceled, -dice.integers(0, 40, ROWS), nights)
    return pd.DataFrame(
        {
            "is_canceled": is_canceled.astype(int),
            "nights": nights,
            STATUS: arrival + pd.to_timedelta(offset, "D"),
            "arrival": arrival,
        }
    )


def split_arrival(table, month="%B"):
    arrival = table["arrival"].dt
    return table.drop(columns="arrival").assign(
        arrival_date_year=arrival.year,
        arrival_date_month=arrival.strftime(month),
        arrival_date_day_of_month=arrival.day,
    )


def draft(folder, table):
    table.to_csv(folder / "table.csv", index=False)
    return infer_project("hotel", Source(path="table.csv"), folder, "is_canceled")


def list_warnings(found):
    return [one for one in found.findings if "target leakage" in one]


@pytest.mark.parametrize("month", ["%B", "%m"])
def test_a_date_is_compared_with_one_in_three_columns(tmp_path, bookings, month):
    found = draft(tmp_path, split_arrival(bookings, month))

    (warning,) = list_warnings(found)
    assert_message(warning, STATUS, "arrival_date_year", "is_canceled", "--time")
    assert "target leakage" in found.text


def test_a_status_date_is_compared_with_an_unused_date(tmp_path, bookings):
    (warning,) = list_warnings(draft(tmp_path, bookings))

    assert_message(warning, STATUS, "arrival", "is_canceled")


def test_an_unused_outcome_date_causes_no_warning(tmp_path, bookings):
    found = draft(tmp_path, bookings[["is_canceled", "nights", "arrival", STATUS]])

    assert "time: arrival" in found.text
    assert not list_warnings(found)


def test_dates_that_are_unrelated_to_the_target_cause_no_warning(tmp_path, bookings):
    bookings["is_canceled"] = np.random.default_rng(1).permutation(bookings["is_canceled"])

    assert not list_warnings(draft(tmp_path, split_arrival(bookings)))


def test_the_time_column_is_said_to_be_needed_at_prediction_time(tmp_path, bookings):
    found = draft(tmp_path, bookings.drop(columns="arrival"))

    (finding,) = (one for one in found.findings if one.startswith(STATUS))
    comment = found.text.partition(f"\ntime: {STATUS}")[0].splitlines()[-1]
    assert_message(finding, "known at prediction time")
    assert_message(comment, "# ", "known at prediction time")
