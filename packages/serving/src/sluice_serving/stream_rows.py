"""Reads the fields of stream records as training reads them from the same topic.

A client writes a request for the model, but a producer does not write its records for it. They
omit optional fields and hold decimals as text, even if the training source did not.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from sluice_base.labels import FALSE, TRUE
from sluice_package.portable.columns import Columns
from sluice_package.portable.fields import fill_absent
from sluice_package.portable.spelling import Spelling
from sluice_package.portable.table_parser import TableParser
from sluice_package.schema import Column, ColumnType

from sluice_serving.errors import RequestProblem
from sluice_serving.json_rows import RecordRows

_PLAIN = Spelling(true=TRUE, false=FALSE)
"""The spelling for a package that records none."""


@dataclass(slots=True)
class StreamRows(RecordRows):
    """The records of a micro-batch."""

    columns: Sequence[Column]
    """The inputs of the model."""

    def parse(self, table: TableParser, names: Sequence[str]) -> Columns:
        """Validate the inputs. An absent field is a missing value if its column allows one."""
        values, problems, sent = {}, [], self.find_values(names)
        for column in self.columns:
            kinds = set(map(type, found := sent[column.name]))
            if object in kinds:
                if not column.nullable:
                    text, code = "is missing", "MissingField"
                    problems.append(RequestProblem(field=column.name, text=text, code=code))
                    continue
                found = fill_absent(found)
            values[column.name] = (
                found if table.has_spellings else [_read_plain(one, column) for one in found]
            )
        return table.parse_known(values, problems)


def _read_plain(value: Any, column: Column) -> Any:
    if type(value) is not str:
        return _PLAIN.read(value, column.type) if column.type is ColumnType.STRING else value
    if not value.strip():
        return None if column.nullable else value
    if column.type in {ColumnType.STRING, ColumnType.TIMESTAMP}:
        return value
    is_decimal = column.type is ColumnType.INTEGER and "." in value  # such as 3.000
    return _PLAIN.read(value, ColumnType.FLOAT if is_decimal else column.type)
