import pytest
from support.corpus import extract_state


@pytest.fixture(scope="session")
def stored(tmp_path_factory):
    return extract_state(tmp_path_factory.mktemp("stored"))
