import pytest
from support.kafka.broker import Broker
from support.kafka.server import shared_broker


@pytest.fixture(scope="session")
def broker() -> Broker:
    return shared_broker()
