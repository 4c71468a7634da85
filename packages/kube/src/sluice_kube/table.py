"""The table format that `kubectl get` uses, in which objects have no spec or status."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from sluice_kube.resources import Object, name_of, namespace_of

ACCEPT_TABLE = {"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """The table row of one object."""

    key: tuple[str, str]
    """Namespace and name."""
    cells: Mapping[str, Any]
    """Values by column name, including wide columns. An absent field is None."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Table:
    """Objects of one kind, as of one resourceVersion."""

    columns: tuple[str, ...]
    rows: tuple[Row, ...]
    version: str


def parse_table(body: Object, columns: tuple[str, ...] = ()) -> Table:
    """Parse a `meta.k8s.io/v1` Table.

    `columns` is used if the table defines none, because a watch sends them only once.
    """
    columns = tuple(one["name"] for one in body.get("columnDefinitions") or ()) or columns
    rows = tuple(
        Row(
            key=(namespace_of(row["object"]), name_of(row["object"])),
            cells=dict(zip(columns, row["cells"], strict=True)),
        )
        for row in body.get("rows") or ()
    )
    return Table(columns=columns, rows=rows, version=body["metadata"]["resourceVersion"])
