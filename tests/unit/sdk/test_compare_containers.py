"""`sluice.compare` matches the rows of pandas, Polars and NumPy containers correctly."""

import numpy as np
import polars as pl
import pytest
import sluice
from sluice.services.tables.frames import to_frame
from support.compare import build_rows

ROWS = build_rows()


def compare(data=ROWS, **options):
    return sluice.compare(data, **{"label": "y", "stable": "old", "candidate": "new"} | options)


def test_other_containers_give_the_result_of_a_dataframe():
    expected = compare(label=ROWS.y.mask(ROWS.index < 9), segments="region").to_dict()
    frame = pl.from_pandas(ROWS).with_columns(unused=pl.lit(1, pl.Int128))
    labels = np.ma.masked_array(ROWS.y, ROWS.index < 9)[:, None]

    assert compare(frame, label=labels, segments=frame.select("region")).to_dict() == expected


@pytest.mark.parametrize(
    "options",
    [
        {"data": dict(ROWS) | {"new": ROWS.new[::-1]}},
        {"data": ROWS[1:], "candidate": ROWS.new.drop(ROWS.index[-2])},
    ],
)
def test_series_whose_indexes_disagree_are_rejected(options):
    with pytest.raises(sluice.InvalidInputError, match="different order"):
        compare(**options)


def test_wide_integers_of_polars_keep_their_values():
    stores = pl.Series([10**20 + one for one in ROWS.store.tolist()], dtype=pl.Int128)
    frame = pl.from_pandas(ROWS).with_columns(pl.col("y").cast(pl.Int128), store=stores)
    expected = compare(ROWS.assign(store=list(map(str, stores))), group="store").to_dict()

    assert compare(frame, group="store").to_dict() == expected
    assert compare(label=frame["y"], group=stores).to_dict() == expected
    assert to_frame(frame.lazy()).loc[0, ["y", "store"]].tolist() == [ROWS.y[0], str(stores[0])]
