"""Model servers take seconds to start, so the tests of a module share an installation."""

from collections.abc import Iterator

import pytest
from support.local.world import Laptop, laptop_in


@pytest.fixture(scope="module")
def laptop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Laptop]:
    """An installation that serves a first model. A test may leave a rollout to the next one."""
    with laptop_in(tmp_path_factory.mktemp("laptop"), in_process=True) as laptop:
        laptop.serve_first()
        yield laptop
