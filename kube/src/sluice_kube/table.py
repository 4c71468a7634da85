"""Objects as the rows that `kubectl get` shows: the API server sends neither spec nor status."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from sluice_kube.resources import Object, name_of, namespace_of

ACCEPT_TABLE = {"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """One object."""

    key: tuple[str, str]
    """Namespace and name."""
    cells: Mapping[str, Any]
    """By the name of the column, wide ones included; None for a field that is absent."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Table:
    """Objects of one kind, as of one resourceVersion."""

    columns: tuple[str, ...]
    rows: tuple[Row, ...]
    version: str


def parse_table(body: Object, columns: tuple[str, ...] = ()) -> Table:
    """A `meta.k8s.io/v1` Table; `columns` are for one without any, as a watch sends them once."""
    columns = tuple(one["name"] for one in body.get("columnDefinitions") or ()) or columns
    rows = tuple(
        Row(
            key=(namespace_of(row["object"]), name_of(row["object"])),
            cells=dict(zip(columns, row["cells"], strict=True)),
        )
        for row in body.get("rows") or ()
    )
    return Table(columns=columns, rows=rows, version=body["metadata"]["resourceVersion"])
