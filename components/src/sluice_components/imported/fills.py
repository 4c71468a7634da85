"""Values that replace missing ones, for a model whose author filled them before training."""

from contextlib import suppress
from typing import Any, Final

import numpy as np
import pandas as pd
from sluice_base.text import Text
from sluice_package.imported.description import Input
from sluice_package.imported.model import convert_column
from sluice_package.schema import Column, ColumnType

from sluice_components.imported.request import ModelImportError

_TRUTHS: Final = {"true": "1", "false": "0"}


def add_fill(column: Column, taken: Input, text: str, allowed: tuple[Any, ...]) -> Input:
    """Return the input with a replacement for missing values.

    Args:
        column: The column in requests.
        taken: The column as the model receives it.
        text: The replacement, as typed.
        allowed: The categories that the model learned, or none if any value is allowed.

    Raises:
        ModelImportError: The replacement is not a value of this column.
    """
    if column.type is ColumnType.TIMESTAMP:
        raise ModelImportError(
            Text("{--fill} does not support the timestamp column {!r}", column.name),
            hint="fill it in the model",
            code="InvalidFill",
        )
    stored = _TRUTHS.get(text.lower(), "") if column.type is ColumnType.BOOLEAN else text
    filled = taken.model_copy(update={"missing_text": stored})
    with suppress(ValueError, TypeError, OverflowError):
        value = convert_column(pd.Series([np.nan]), filled)[0]
        is_text = column.type is ColumnType.STRING
        is_kept = value == text if is_text else np.isclose(value, float(stored))
        if is_kept and (not allowed or value in allowed):
            return filled
    wanted = "a category that the model learned" if allowed else f"a valid {column.type}"
    raise ModelImportError(
        Text("the {--fill} value of {!r} is not {}", column.name, wanted),
        hint="specify the value that replaced missing values in training",
        code="InvalidFill",
    )
