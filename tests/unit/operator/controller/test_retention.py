"""The retention period comes from the ledger, and no pass waits for it."""

from datetime import timedelta
from queue import SimpleQueue

from sluice_ledger.errors import StoreError
from sluice_operator.controller.factory import ClientFactory
from sluice_operator.controller.retention import RetentionCache
from sluice_operator.controller.settings import Settings
from support.eventually import eventually
from support.kube.memory_api_server import MemoryApiServer

KEY, MONTH = ("ml", "churn"), timedelta(days=30)


def test_a_known_period_outlasts_an_outage_of_the_ledger(monkeypatch) -> None:
    monkeypatch.setattr("sluice_operator.controller.retention.REFRESH_SECONDS", 0)
    answers, notified, reads = [None], SimpleQueue(), []

    def read(namespace: str) -> timedelta:
        reads.append(answer := answers[-1])
        if answer is None:
            raise StoreError("unreachable")
        return answer

    cache = RetentionCache(read, notified.put)
    assert "not been read" in cache.get(KEY).retention_problem
    assert notified.get(timeout=30) == KEY
    assert cache.get(KEY).retention_problem == "unreachable"
    answers.append(MONTH)
    eventually(lambda: cache.get(KEY).retention == MONTH)
    answers.append(None)
    eventually(lambda: cache.get(KEY) and reads[-2:] == [None, None])
    assert cache.get(KEY).retention == MONTH


def test_a_file_keeps_predictions_indefinitely_and_no_ledger_keeps_none(tmp_path) -> None:
    def read(url: str) -> timedelta | None:
        return ClientFactory(Settings(ledger=url), MemoryApiServer()).read_retention("ml")

    assert (read(f"sqlite:///{tmp_path}/ledger.db"), read("")) == (None, timedelta(0))
