"""DataFrames and HTML for the display of results in notebooks. All values in HTML are escaped."""

from collections.abc import Iterable, Mapping, Sequence
from html import escape
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import pandas as pd

_CELL = 'style="text-align: left; padding: 0.2em 0.6em"'


def build_frame(names: Sequence[str], rows: Iterable[Sequence[object]]) -> "pd.DataFrame":
    """Return a DataFrame that has these columns even without rows."""
    import pandas as pd

    return pd.DataFrame(list(rows), columns=list(names))


def format_card(title: str, fields: Mapping[str, object], *sections: str) -> str:
    """Return a title with a table of fields, followed by sections that are already HTML."""
    rows = "".join(
        f"<tr><th {_CELL}>{escape(name)}</th><td {_CELL}>{escape(str(value))}</td></tr>"
        for name, value in fields.items()
    )
    return f"<div><strong>{escape(title)}</strong><table>{rows}</table>{''.join(sections)}</div>"


def format_table(header: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """Return a table with a header row."""
    head = "".join(f"<th {_CELL}>{escape(name)}</th>" for name in header)
    body = "".join(
        f"<tr>{''.join(f'<td {_CELL}>{escape(str(cell))}</td>' for cell in row)}</tr>"
        for row in rows
    )
    return f"<table><thead><tr>{head}</tr></thead><tbody>{body}</tbody></table>"
