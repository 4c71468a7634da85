"""Converts the errors of `sluice_features` to those of the components."""

from collections.abc import Iterator
from contextlib import contextmanager

from sluice_base.text import get_text
from sluice_features.errors import FeatureError

from sluice_components.errors import DataError


@contextmanager
def convert_feature_errors(where: str = "") -> Iterator[None]:
    """Raise a `FeatureError` in the block as a `DataError` with the same code.

    Args:
        where: The view or table, if the block concerns only one.
    """
    try:
        yield
    except FeatureError as error:
        prefix = f"{where}: " if where else ""
        raise DataError(
            prefix + get_text(error), prefix + error.without_data, code=error.code
        ) from error
