import pytest
from sluice_features.online import open_store
from support.features.valkey_server import run_valkey
from support.tiers import integration


@pytest.fixture(scope="session")
def shared_valkey(tmp_path_factory):
    with run_valkey(tmp_path_factory.mktemp("valkey")) as server:
        yield server


@pytest.fixture
def valkey(shared_valkey):
    yield shared_valkey
    shared_valkey.call("CONFIG", "SET", "maxmemory", "0", "maxmemory-policy", "noeviction")
    shared_valkey.call("FLUSHALL")


@pytest.fixture(params=["sqlite", integration("valkey")])
def url(request, tmp_path):
    if request.param == "sqlite":
        return f"sqlite:///{tmp_path}/state/features.db"
    return request.getfixturevalue("valkey").url


@pytest.fixture
def store(url):
    with open_store(url, timeout=30) as opened:
        yield opened
