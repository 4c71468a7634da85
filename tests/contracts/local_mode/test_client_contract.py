"""The client contract in local mode. tests/e2e/test_backends.py runs it in a cluster."""

import httpx
import pytest
from support.gateway.client_contract import ClientContract, ClientSite
from support.local.world import laptop_in


class TestLocalMode(ClientContract):
    @pytest.fixture(scope="class")
    @classmethod
    def site(cls, tmp_path_factory):
        with (
            laptop_in(tmp_path_factory.mktemp("laptop"), in_process=True) as laptop,
            httpx.Client(
                base_url=f"http://127.0.0.1:{laptop.port}", trust_env=False, timeout=30
            ) as http,
        ):
            yield ClientSite(
                name="loans",
                gateway=http,
                ledger=http,
                deploy=lambda package, policy: laptop.apply(package, **policy),
                read_status=lambda: laptop.home.rollouts.find("loans").get("status", {}),
                promote=lambda: laptop.sluice("rollout", "promote", "loans"),
            )
