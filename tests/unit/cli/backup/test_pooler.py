"""A pooler in transaction mode is detected from the server processes that its clients get."""

from contextlib import nullcontext
from itertools import cycle
from types import SimpleNamespace

import pytest
from sluice.services.backup.postgres_tools import is_session_shared


def connect(processes, announced=0):
    """Return a connection whose statements run in these server processes, in turn."""
    turns = cycle(processes)
    cursor = SimpleNamespace(fetchall=lambda: [(next(turns),)])
    return SimpleNamespace(info=SimpleNamespace(backend_pid=announced), execute=lambda _: cursor)


@pytest.mark.parametrize(
    ("own", "announced", "others", "is_shared"),
    [
        pytest.param([7], 7, [], False, id="direct"),
        pytest.param([7], 0, [8], False, id="session mode"),
        pytest.param([7], 0, [7], True, id="idle pool"),
        pytest.param([7, 7, 7, 9], 0, [8], True, id="busy pool"),
        pytest.param([7], 0, [8, 9, 8, 9, 7], True, id="three poolers behind a load balancer"),
    ],
)
def test_only_shared_sessions_are_detected(own, announced, others, is_shared):
    other = connect(others)
    assert is_session_shared(connect(own, announced), lambda: nullcontext(other)) is is_shared
