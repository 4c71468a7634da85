"""Converts the errors of `sluice_features` to those of the components."""

from collections.abc import Iterator
from contextlib import contextmanager

from sluice_base.errors import CodedError
from sluice_base.text import get_text
from sluice_features.errors import FeatureError

from sluice_components.errors import DataError


@contextmanager
def convert_feature_errors(where: str = "", view: str = "") -> Iterator[None]:
    """Raise a `FeatureError` in the block as a `DataError` with the same code.

    Args:
        where: The view or table, if the block concerns only one.
        view: The name of the view that `where` starts with, for the error's `params`.
    """
    try:
        yield
    except FeatureError as error:
        prefix = f"{where}: " if where else ""
        raise DataError(
            prefix + get_text(error),
            prefix + error.without_data,
            code=error.code,
            params={"view": view} if view else error.params,
        ) from error


def add_view_name(name: str, message: str, error: Exception) -> str:
    """Start a message with the view's name, unless the error has it as the parameter `view`."""
    is_named = isinstance(error, CodedError) and "view" in error.params
    return message if is_named else f"view {name}: " + message
