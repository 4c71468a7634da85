"""Adapts the portable value parsers to the columns of a contract."""

from collections.abc import Collection

from sluice_package.portable import column_parser
from sluice_package.portable.column_parser import Array, ColumnRule, InvalidValueError, Parser
from sluice_package.portable.spelling import Spelling
from sluice_package.schema import Column

__all__ = ["Array", "InvalidValueError", "Parser", "parser_for"]


def parser_for(
    column: Column, learned: Collection[str] = (), spelling: Spelling | None = None
) -> Parser:
    """Return a parser that converts values to an array or raises InvalidValueError."""
    return column_parser.parser_for(ColumnRule.from_dict(column.model_dump()), learned, spelling)
