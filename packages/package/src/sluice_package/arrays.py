"""Array operations that work without pandas, which would be half of a model server's memory."""

import sys
from typing import TYPE_CHECKING, Any, TypeAlias

import numpy as np
from numpy.typing import NDArray

if TYPE_CHECKING:
    import pandas as pd

Values: TypeAlias = "NDArray[Any] | pd.Series[Any]"


def factorize(values: Values) -> tuple[NDArray[np.intp], list[Any]]:
    """Return each row's code (-1 if missing), and the distinct values in order of appearance."""
    if fast := _find_in_pandas("factorize"):
        codes, distinct = fast(values)
        return codes, distinct.tolist()
    rows = values.tolist()
    places = dict.fromkeys(rows, -1)
    present = [one for one in places if one is not None and one == one]  # noqa: PLR0124 - false for NaN
    places.update(zip(present, range(len(present)), strict=True))
    return np.fromiter(map(places.__getitem__, rows), np.intp, len(rows)), present


def find_missing(values: Values) -> NDArray[np.bool_]:
    """Return whether each value is missing."""
    fast = _find_in_pandas("isna")
    return np.asarray(fast(values) if fast else factorize(values)[0] < 0)


def _find_in_pandas(name: str) -> Any:
    """Return a function of pandas if it is loaded. Only then can values include `pd.NA`."""
    return getattr(sys.modules.get("pandas"), name, None)
