"""`sluice up` follows an alias in the registry of its workspace."""

from sluice.services.installation.registry import tracking_uri
from sluice_components.registry import connect, version_by_alias
from sluice_operator.gateway.revision_routes import ROUTE_HEADER
from sluice_package.manifest import read_manifest
from support.cli.printed import find_line
from support.eventually import START_SECONDS, eventually
from support.local.world import IMMEDIATE, NAME, laptop_in


def test_the_version_that_the_alias_moves_to_serves_and_becomes_champion(tmp_path):
    client = connect(tracking_uri(tmp_path / "workspace"))
    client.create_registered_model(NAME)

    def release(package):
        tags = {"sluice.digest": read_manifest(package).digest}
        version = client.create_model_version(NAME, package.as_uri(), tags=tags).version
        client.set_registered_model_alias(NAME, "challenger", version)
        moved = version_by_alias(client, NAME, "challenger")
        eventually(
            lambda: version_by_alias(client, NAME, "champion") == moved, START_SECONDS, every=0.2
        )

    with laptop_in(tmp_path, in_process=True) as laptop:
        first, alias = laptop.package(), f"models:/{NAME}@challenger"
        laptop.apply(first, model={"uri": alias}, strategy=IMMEDIATE)
        release(first)
        release(laptop.package(knows_rare=False))
        assert laptop.view()["models"][laptop.ask().headers[ROUTE_HEADER]] == f"models:/{NAME}/2"
        find_line(laptop.sluice("rollout", "get", NAME), alias, f"models:/{NAME}/2")
