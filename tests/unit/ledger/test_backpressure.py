import pytest
from sluice_ledger.server.errors import HttpError
from sluice_ledger.server.handling import BodyMemoryLimit
from sluice_ledger.server.metrics import Metrics
from support.messages import raises


def test_completed_work_frees_capacity():
    metrics = Metrics()
    limit = BodyMemoryLimit(100, metrics)
    with limit.reserve(60), limit.reserve(40):
        assert metrics.registry.get_sample_value("sluice_ledger_waiting_bytes") == 100
        with (
            raises(HttpError, "Overloaded", 100) as error,
            limit.reserve(1),
        ):
            pass
    assert (error.value.status, error.value.headers) == (429, {"retry-after": "1"})
    with limit.reserve(100):
        pass
    assert metrics.registry.get_sample_value("sluice_ledger_waiting_bytes") == 0


def test_work_that_fails_leaves_no_bytes_behind():
    limit = BodyMemoryLimit(100, Metrics())
    with pytest.raises(RuntimeError), limit.reserve(100):
        raise RuntimeError
    with limit.reserve(100):
        pass
