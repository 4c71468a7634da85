import sys

import numpy as np
import pandas as pd
import pytest
from sluice_package.arrays import factorize, find_missing


@pytest.mark.parametrize(
    "values",
    [
        np.array(["b", np.nan, "a", None, "b", ""], dtype=object),
        np.array([2.5, np.nan, 0, np.nan, 2.5]),
        np.array([True, False, True]),
        np.array(["2026-01-02", "NaT", "2026-01-02"], dtype="datetime64[us]"),
        np.array([], dtype=object),
    ],
)
def test_results_are_the_same_without_pandas(values, monkeypatch):
    (codes, distinct), missing = pd.factorize(values), pd.isna(values)
    monkeypatch.delitem(sys.modules, "pandas")
    assert factorize(values)[0].tolist() == codes.tolist()
    assert factorize(values)[1] == distinct.tolist()
    assert find_missing(values).tolist() == missing.tolist()
