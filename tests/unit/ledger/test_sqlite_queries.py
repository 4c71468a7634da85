import re
import sqlite3

import pytest
from sluice_ledger.sql_monitoring import (
    LABELLED_ANSWERS,
    LABELLED_REVIEWS,
    SUMMARIES,
    WAITING_REVIEWS,
)
from sluice_ledger.sql_served_rows import CHECK_SERVED, EVICT_SERVED
from sluice_ledger.sqlite.schema import TABLES
from sluice_ledger.sqlite.store import SqliteLedger
from support.ledger.queries import build_queries
from support.ledger.rows import answered, happened, truth

BOUND = {
    "deployment": "d",
    "stable": "a",
    "candidate": "b",
    "revision": "a",
    "name": "n",
    "cursor": 7,
    "horizon": 9,
    "age": 3,
    "last": 99,
    "most": 50,
    "since": 5,
    **dict.fromkeys(("checked", "verdict", "culprit", "is_wrong", "evicted"), 1),
}


def plan_of(query: str) -> list[str]:
    connection = sqlite3.connect(":memory:")
    connection.executescript(TABLES)
    return [row[3] for row in connection.execute(f"EXPLAIN QUERY PLAN {query}", BOUND)]


def test_no_gate_query_or_lookup_scans_a_whole_table(tmp_path):
    with SqliteLedger(tmp_path / "db") as ledger:
        connection, statements = ledger._connection, []
        connection.set_trace_callback(statements.append)
        ledger.append_predictions([answered("r", subject="ann"), answered("r", "churn-b")])
        ledger.append_labels([truth("r"), truth("r", "0", correction=True)])
        ledger.append_events([happened("e", "r")])
        for namespace in ("shop", "bank"):
            ledger.in_namespace(namespace).append_events([happened("e", "r")])
        for query in build_queries():
            ledger.in_namespace("bank").query(query)
        connection.set_trace_callback(None)
        explain = (f"EXPLAIN QUERY PLAN {one}".replace("Inf", "9e999") for one in set(statements))
        steps = {step for one in explain for *_, step in connection.execute(one)}
    scans = {step for step in steps if "SCAN" in step and not re.search("CONSTANT|VALUES", step)}
    tables = {step.split()[1] for step in scans}
    first_row_only = {"erased", "erased_subject", "recording"}
    small = {"position", "wanted", "asked", "json_each", "namespace", "subject_key"}
    small.add("latest")  # a subquery with a limit
    assert tables == small | first_row_only | {"archive_problem", "archive_block"}
    # This partial index has only the rows of the last minutes.
    assert all("archive_block_waiting" in one for one in scans if "archive_block" in one)


@pytest.mark.parametrize("query", [LABELLED_ANSWERS, WAITING_REVIEWS])
def test_no_monitoring_query_scans_a_whole_table(query):
    assert [step for step in plan_of(query.format(columns="*")) if "SCAN" in step] == []


@pytest.mark.parametrize("query", [LABELLED_ANSWERS, SUMMARIES, LABELLED_REVIEWS])
def test_a_page_is_scanned_from_the_cursor_and_needs_no_sorting(query):
    steps = plan_of(query.format(columns="*"))
    assert "sequence>?" in steps[0]
    assert not any("ORDER BY" in step for step in steps)


@pytest.mark.parametrize("statement", [CHECK_SERVED, EVICT_SERVED])
def test_served_rows_are_found_by_their_numbers(statement):
    (step,) = plan_of(statement.format(sequences="1, 2, 3"))
    assert "sequence" in step
