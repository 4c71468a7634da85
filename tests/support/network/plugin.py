"""Fail a test of the fast tier whose Python code tries to reach another host."""

from collections.abc import Generator, Iterator

import pytest

from support.network.guard import Guard

_refused: list[str] = []
GUARD = Guard(_refused.append, is_active=False)
GUARD.install()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None]:
    GUARD.is_active = not any(map(item.get_closest_marker, ("integration", "e2e")))
    try:
        return (yield)
    finally:
        GUARD.is_active = False


@pytest.fixture(autouse=True)
def _forbid_other_hosts() -> Iterator[None]:
    yield
    refused = sorted(set(_refused))
    _refused.clear()
    if refused:
        pytest.fail(
            f"This test attempted a {', a '.join(refused)}. Use a server on 127.0.0.1, or a name"
            " that ends in .invalid for a host that does not exist.",
            pytrace=False,
        )
