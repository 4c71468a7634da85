"""The retention period of a SQLite ledger."""

import sqlite3
from contextlib import closing
from datetime import timedelta
from itertools import pairwise

from sluice_ledger.batch import digest_user
from sluice_ledger.sqlite import expiry
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.local_mode.home import Home
from support.ledger.outcomes import paired_outcomes
from support.ledger.pair_log import list_changes, paired, read_log
from support.ledger.rows import answered, happened, queued, truth

DAY, WEEK = 86_400, timedelta(days=7)


def test_expiry_deletes_old_records_and_keeps_what_is_still_needed(tmp_path):
    now, file = [100.0 * DAY], tmp_path / "ledger.db"
    with SqliteLedger(file, lambda: now[0]) as ledger:
        for request in ("old", "reviewed", "late"):
            user = digest_user(f"user-{request}")
            ledger.append_predictions(answered(request, by, subject=user) for by in "ab")
        ledger.append_reviews([queued("old", at=now[0]), queued("reviewed", at=now[0])])
        ledger.append_labels([truth("reviewed")])
        ledger.append_events([happened("bought", "old")])
        now[0] += 8 * DAY
        ledger.append_predictions([answered("new", "a")])
        ledger.append_labels([truth("late")])
        counts = paired_outcomes(ledger, "churn", "a", "b", 0)

        planned = ledger.expire(WEEK, dry_run=True)

        assert planned == {"predictions": 6, "labels": 1, "events": 1, "review rows": 1}
        assert (ledger.expire(WEEK), ledger.expire(WEEK)) == (planned, {})
        left = ledger.read_predictions("churn", 0).predictions
        assert [one.request_id for one in left] == ["new"]
        assert paired_outcomes(ledger, "churn", "a", "b", 0) == counts
        assert ledger.erase_subjects(["user-old", "user-reviewed", "user-late"]).found == (1, 2)
    with closing(sqlite3.connect(file)) as connection:
        assert connection.execute("SELECT COUNT(*) FROM visit").fetchone() == (0,)


def test_a_retention_of_90_days_joins_labels_after_60_and_explains_later_ones(tmp_path):
    now, period = [100.0 * DAY], timedelta(days=90)
    with SqliteLedger(tmp_path / "ledger.db", lambda: now[0]) as ledger:
        assert read_log(ledger).retention_seconds is None
        Home(root=tmp_path).write_retention(90)
        ledger.append_predictions([*paired("slow"), *paired("late")])
        now[0] += 60 * DAY
        ledger.expire(period)
        taken = ledger.take_labels([truth("slow"), truth("typo")])
        assert (taken.unanswered, taken.retention_days) == (1, 0)
        page = read_log(ledger)
        assert (page.labels, page.retention_seconds) == ((None, None, "1"), 90 * DAY)
        now[0] += 31 * DAY
        ledger.expire(period)
        assert ledger.take_labels([truth("late")]).retention_days == 90
        assert list_changes(read_log(ledger)) == []


def test_expiry_deletes_the_details_of_records_in_short_transactions(tmp_path, monkeypatch):
    monkeypatch.setattr(expiry, "AT_ONCE", 3)
    now, file, statements = [100.0 * DAY], tmp_path / "ledger.db", []
    with SqliteLedger(file, lambda: now[0]) as ledger:
        for age in ("old", "new"):
            now[0] += 8 * DAY
            requests = [f"{age}-{number}" for number in range(10)]
            ledger.append_predictions(answered(one, subject=one) for one in requests)
            ledger.append_labels(map(truth, requests))
        connection = ledger._connection
        connection.set_trace_callback(
            lambda text: statements.append((text, connection.total_changes))
        )

        ledger.expire(WEEK)

        changes = [total for text, total in statements if text == "COMMIT"]
        assert max(after - before for before, after in pairwise(changes)) <= 9
        for table in ("visit", "completion"):
            assert connection.execute(f"SELECT COUNT(*) FROM {table}").fetchone() == (10,)
