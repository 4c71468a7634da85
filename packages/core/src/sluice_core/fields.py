"""Annotations for the fields of stored records."""

import operator
from typing import Annotated, TypeVar

from pydantic import Field

_T = TypeVar("_T")
OmitEmpty = Annotated[_T, Field(exclude_if=operator.not_)]
"""A field that is not written if it is empty, zero or None. Adding one changes no digest."""
