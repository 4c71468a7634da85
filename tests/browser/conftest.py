import pytest
from support.console.browser import launch_browser


@pytest.fixture(scope="module")
def browser():
    with launch_browser() as launched:
        yield launched
