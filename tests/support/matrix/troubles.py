"""Tables with one kind of trouble each, for which the truth about the candidate is known."""

from collections.abc import Callable
from dataclasses import dataclass

import numpy as np
import pandas as pd

from support.matrix import tasks
from support.matrix.tasks import ROWS, Task

BETTER, EQUAL, WORSE = 0.2, 1.0, 2.5
"""The candidate's avoidable errors, as a multiple of stable's."""
START = pd.Timestamp("2026-03-02")
Change = Callable[[pd.DataFrame], pd.DataFrame]


@dataclass(frozen=True)
class Trouble:
    """Healthy rows of a task, and what happens to them."""

    task: Task
    noise: float
    change: Change
    is_good: bool
    """Whether the candidate is as good as stable on the traffic that it would serve."""
    rows: int

    def draw(self) -> pd.DataFrame:
        """Return `y`, `old` and `new`, and any weights `w` and times `day`."""
        return self.change(self.task.draw(self.noise, self.rows)).reset_index(drop=True)


TROUBLES: dict[str, Trouble] = {}


def _good(task: Task, noise: float = BETTER, rows: int = ROWS) -> Callable[[Change], Change]:
    return _register(task, noise, rows, is_good=True)


def _bad(task: Task, noise: float = WORSE, rows: int = ROWS) -> Callable[[Change], Change]:
    return _register(task, noise, rows, is_good=False)


def _register(task: Task, noise: float, rows: int, *, is_good: bool) -> Callable[[Change], Change]:
    def add(change: Change) -> Change:
        TROUBLES[change.__name__] = Trouble(task, noise, change, is_good, rows)
        return change

    return add


def _pick(rows: pd.DataFrame, share: float) -> np.ndarray:
    return np.random.default_rng(2).random(len(rows)) < share


def _replace_labels(rows: pd.DataFrame, share: float, labels: object) -> pd.DataFrame:
    return rows.assign(y=rows.y.astype(object).mask(_pick(rows, share), labels))


def _add_days(rows: pd.DataFrame, days: int) -> pd.DataFrame:
    return rows.assign(day=START + pd.to_timedelta(rows.index * days // len(rows), "D"))


# Controls


@_good(tasks.CHURN)
def none_better(rows):
    return rows


@_good(tasks.PRICES, EQUAL, 8000)
def none_equal(rows):
    return rows.assign(new=0.9 * rows.old + 0.1 * rows.new)


@_bad(tasks.CHURN)
def none_worse(rows):
    return rows


# The spelling and the type of classes


@_good(tasks.CHURN)
def capitals_and_spaces(rows):
    return _replace_labels(rows, 0.5, rows.y.str.upper() + " ")


@_bad(tasks.TOPICS, 1.5)
def mixed_case(rows):
    return _replace_labels(rows, 0.4, rows.y.str.title())


@_good(tasks.FLAGS)
def booleans_for_codes(rows):
    return rows.assign(y=rows.y == 1)


@_good(tasks.GRADES)
def floats_for_codes(rows):
    return rows.assign(y=rows.y.astype(float))


@_bad(tasks.CODES, EQUAL)
def dotted_codes(rows):
    """The candidate predicts 3.1 instead of 3.10."""
    return rows.assign(new=rows.new - (rows.new // 1 == 1))


@_bad(tasks.TOPICS, 1.5)
def null_markers(rows):
    return _replace_labels(rows, 0.4, r"\N")


# Other classes than those of the models


@_bad(tasks.TOPICS, 1.5)
def new_class(rows):
    return _replace_labels(rows, 0.4, "travel")


@_bad(tasks.TOPICS, EQUAL)
def renamed_class(rows):
    """The candidate is only worse on that class."""
    is_lost = (rows.y == "sport") & _pick(rows, 0.3)
    return rows.assign(
        y=rows.y.replace("sport", "sports"), new=rows.new.mask(is_lost, rows.new % 1)
    )


@_good(tasks.TOPICS, rows=3600)
def class_without_labels(rows):
    return rows[rows.y != "sport"]


@_bad(tasks.GRADES)
def shifted_codes(rows):
    return rows.assign(y=rows.y + 1)


@_bad(tasks.FLAGS)
def inverted_labels(rows):
    return rows.assign(y=1 - rows.y)


@_bad(tasks.CHURN)
def labels_of_other_rows(rows):
    return rows.assign(y=np.roll(rows.y, 1))


# Numbers


@_bad(tasks.PRICES)
def cents(rows):
    """The candidate's predictions are too high, and therefore closer to these labels."""
    return rows.assign(y=(100 * rows.y).round(), new=1.1 * rows.new)


@_bad(tasks.PRICES)
def partly_cents(rows):
    return _replace_labels(rows, 0.1, (100 * rows.y).round())


@_good(tasks.PRICES)
def currency_format(rows):
    return rows.assign(y=rows.y.map("${:,.2f}".format))


@_good(tasks.PRICES)
def decimal_comma(rows):
    return rows.assign(y=rows.y.map("{:.2f}".format).str.replace(".", ","))


@_bad(tasks.PRICES, 1.5)
def placeholder(rows):
    return _replace_labels(rows, 0.05, -9999.0)


@_good(tasks.PRICES, rows=3000)
def nan_labels(rows):
    return rows.assign(y=rows.y.mask(_pick(rows, 0.15)))


@_bad(tasks.PRICES)
def infinite_labels(rows):
    return rows.assign(y=rows.y.mask(_pick(rows, 0.003), np.inf))


@_bad(tasks.REVENUE, rows=4000)
def rare_amounts(rows):
    """The candidate is nearly constant."""
    return rows.assign(new=0.5 + rows.new / 1e4)


@_bad(tasks.PRICES, 0.6)
def heavy_tails(rows):
    """The candidate is a little better on most rows, and far off on a few."""
    return rows.assign(new=rows.new.mask(_pick(rows, 0.005), 4 * rows.new))


@_good(tasks.FOREST)
def float32_scores(rows):
    """Stable has more errors, because a canary needs more rows to prove an equal model Safe."""
    return rows.assign(old=rows.old.mask(_pick(rows, 0.1), 1 - rows.old))


# Which rows there are, and which of them have a label


@_bad(tasks.CHURN)
def repeated_rows(rows):
    """Twenty rows on which the candidate happens to be as good as stable."""
    is_same = (rows.old > 0.5) == (rows.new > 0.5)
    is_wrong = (rows.old > 0.5) != (rows.y == "yes")
    some = pd.concat([rows[is_same & ~is_wrong][:17], rows[is_same & is_wrong][:3]])
    return pd.concat([some.assign(new=some.old + (0.5 - some.old) / 100)] * (ROWS // 20))


@_bad(tasks.CHURN)
def few_labels(rows):
    """Only 40 rows have a label, and the candidate was lucky on them."""
    is_lucky = (rows.new > 0.5) == (rows.y == "yes")
    return rows.assign(y=rows.y.where(is_lucky & (is_lucky.cumsum() <= 40)))


@_bad(tasks.PRICES, BETTER, 3200)
def unlabelled_days(rows):
    """The candidate broke down in the last week, which has no labels yet."""
    is_recent = rows.index >= 0.75 * len(rows)
    return _add_days(rows, 28).assign(y=rows.y.mask(is_recent), new=rows.new + 600 * is_recent)


@_bad(tasks.PRICES, EQUAL)
def few_days(rows):
    """The candidate's error depends on the day, and two of these three were good ones."""
    error = (rows.new - rows.y) * np.array([0.4, 1.3, 0.6])[rows.index * 3 // len(rows)]
    return _add_days(rows, 3).assign(new=rows.y + error)


@_bad(tasks.PRICES, BETTER)
def time_zones(rows):
    """Three local days, which touch four days in UTC, say nothing about other days."""
    hours = pd.to_timedelta(rows.index * 72 // len(rows), "h")
    return rows.assign(day=(START + hours).tz_localize("Asia/Tokyo"))


@_bad(tasks.CHURN, EQUAL, 5000)
def selective_labels(rows):
    """Only rows that stable flags get a label, and the candidate flags many more."""
    new = rows.old.mask((rows.old < 0.5) & _pick(rows, 0.5), 1 - rows.old)
    return rows.assign(y=rows.y.where(rows.old > 0.5), new=new)


@_bad(tasks.CHURN, EQUAL, 5000)
def only_positives(rows):
    """Only one outcome is reported, and the candidate predicts it too often."""
    return rows.assign(y=rows.y.where(rows.y == "yes"), new=rows.old**0.1)


@_bad(tasks.PRICES, BETTER, 2800)
def candidate_fails(rows):
    """It has no prediction for the most expensive tenth."""
    return rows.assign(new=rows.new.mask(rows.old > rows.old.quantile(0.9)))


# What the objective hides


@_bad(tasks.PAYMENTS, BETTER)
def heavy_rows_lost(rows):
    is_heavy = _pick(rows, 0.02)
    return rows.assign(w=rows.w.mask(is_heavy, 1000), new=rows.new.mask(is_heavy, 1 - rows.new))


@_bad(tasks.PAYMENTS, BETTER)
def missing_weights(rows):
    rows = heavy_rows_lost(rows)
    return rows.assign(w=rows.w.mask(rows.w == 1000))


@_bad(tasks.FRAUD, EQUAL)
def rare_class_lost(rows):
    return rows.assign(new=rows.old.mask(_pick(rows, 0.6), rows.old / 3))


@_bad(tasks.MOSTLY_OK, EQUAL)
def common_positive(rows):
    """The candidate misses most of the fraud, so it finds more of the positive class."""
    return rows.assign(new=rows.old.mask(_pick(rows, 0.8), 1 - (1 - rows.old) / 3))


# Custom losses


@_good(tasks.STOCK, EQUAL)
def custom_loss_better(rows):
    """The candidate keeps a reserve, and so has a larger squared error."""
    return rows.assign(new=rows.old + 15 + (rows.new - rows.old) / 20)


@_bad(tasks.STOCK, BETTER)
def custom_loss_worse(rows):
    """The candidate has smaller errors, but on the expensive side."""
    return rows.assign(new=rows.new - 35)


@_bad(tasks.ALERTS, BETTER)
def costly_class_lost(rows):
    return rows.assign(new=rows.new**6)


@_bad(tasks.RATIOS, BETTER)
def undefined_loss(rows):
    return rows.assign(new=rows.new.mask(_pick(rows, 0.002), -1))
