"""Reads pages that are limited both in rows and in bytes."""

from collections.abc import Mapping
from typing import Any

from sluice_ledger.monitoring import PAGE_BYTES, PAGE_ROWS
from sluice_ledger.snapshot import Execute, Rows


def read_page(
    execute: Execute, query: str, columns: str, asked: Mapping[str, Any]
) -> tuple[Rows, int, bool]:
    """Load one page, and return its rows, the next cursor and whether more rows follow."""
    sizes = execute(query.format(columns="sequence, size"), {**asked, "most": PAGE_ROWS + 1})
    count, total, cursor = 0, 0, asked["cursor"]
    for sequence, size in sizes[:PAGE_ROWS]:
        total += size
        if count and total > PAGE_BYTES:
            break
        count, cursor = count + 1, sequence
    rows = execute(query.format(columns=columns), {**asked, "most": count}) if count else ()
    return rows, cursor, len(sizes) > count
