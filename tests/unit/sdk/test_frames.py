"""In-memory tables of every kind become the same plain DataFrame."""

import pandas as pd
import polars as pl
import pyarrow as pa
import pytest
from pandas.testing import assert_frame_equal
from sluice.errors import InvalidInputError
from sluice.services.tables.frames import to_frame

LARGE = 2**53 + 1
CELLS = {
    "plan": ["basic", None, "plus"],
    "account": [LARGE, None, 3],
    "months": [1, 2, 3],
    "price": [1.5, None, 2.0],
    "paid": [True, None, False],
}
PLAIN = pd.DataFrame(
    CELLS | {name: pd.Series(CELLS[name], dtype=object) for name in ("account", "paid")}
)
ARROW = pa.table(CELLS)
NULLABLE = pd.DataFrame({name: pd.array(cells) for name, cells in CELLS.items()})
TABLES = {
    "plain": PLAIN,
    "nullable": NULLABLE,
    "categorical": NULLABLE.astype("category"),
    "categorical objects": PLAIN.astype("category"),
    "sparse": PLAIN.astype({"months": "Sparse[int]"}),
    "arrow types": ARROW.to_pandas(types_mapper=pd.ArrowDtype),
    "arrow": ARROW,
    "batch": ARROW.to_batches()[0],
    "polars": pl.DataFrame(CELLS),
    "polars categorical": pl.DataFrame(CELLS).cast({"plan": pl.Categorical}),
    "polars lazy": pl.LazyFrame(CELLS),
}


@pytest.mark.parametrize("kind", TABLES)
def test_every_kind_of_table_gives_the_same_frame(kind):
    frame = to_frame(TABLES[kind])

    assert_frame_equal(frame, PLAIN)
    assert frame["account"][0] == LARGE


def test_named_index_is_kept_and_also_becomes_a_column():
    indexed = PLAIN.set_axis(pd.Index(["a", "b", "b"], name="customer"))

    frame = to_frame(indexed)

    assert list(frame.columns) == ["customer", *CELLS]
    assert list(frame["customer"]) == list(frame.index) == ["a", "b", "b"]
    assert list(indexed.columns) == list(CELLS)


def test_intervals_and_periods_are_the_same_text_with_and_without_missing_values():
    table = pd.DataFrame(
        {"age": pd.cut([5, 99], [0, 10]), "month": pd.PeriodIndex(["2013-01", None], freq="M")}
    )
    for rows in (table, table.head(1)):
        assert to_frame(rows).dropna().to_dict("list") == {"age": ["(0, 10]"], "month": ["2013-01"]}


def test_unnamed_index_is_not_a_column():
    assert_frame_equal(to_frame(PLAIN.iloc[::-1]), PLAIN.iloc[::-1])


def test_numbers_as_column_names_become_strings():
    assert list(to_frame(pd.DataFrame([[1, 2]])).columns) == ["0", "1"]


@pytest.mark.parametrize(
    ("table", "message"),
    [
        (PLAIN.head(0), "`rows` has no rows"),
        (pl.DataFrame(CELLS).head(0), "`rows` has no rows"),
        (PLAIN[[]], "`rows` has no columns"),
        (PLAIN[["plan", "plan"]], "several columns named 'plan'"),
        (ARROW.select(["plan", "plan"]), "several columns named 'plan'"),
        (pd.DataFrame([[1, 2]], columns=[1, "1"]), "several columns named '1'"),
        (pd.DataFrame({("price", "mean"): [1]}), "several levels"),
        (PLAIN["plan"], "not Series"),
        (PLAIN.to_numpy(), "not ndarray"),
    ],
)
def test_unusable_table_is_rejected_with_its_cause(table, message):
    with pytest.raises(InvalidInputError, match=message):
        to_frame(table, "rows")
