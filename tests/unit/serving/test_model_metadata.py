"""A loaded model publishes its interface and its package as metrics."""

import asyncio
import json

from prometheus_client import REGISTRY
from sluice_package.manifest import read_manifest
from sluice_serving.metrics import INTERFACES
from sluice_serving.served_model import ServedModel
from sluice_serving.settings import RuntimeSettings
from support.local.packages import region_package


def test_a_long_interface_is_published_in_parts_that_restore_it():
    interface = {"inputs": [{"name": f'größe "{n}"', "type": "float"} for n in range(100)]}
    INTERFACES.publish(RuntimeSettings(deployment="wide", revision="wide-1"), interface)
    parts = [
        sample.labels["json"]
        for family in REGISTRY.collect()
        for sample in family.samples
        if sample.name == "sluice_model_interface" and sample.labels["revision"] == "wide-1"
    ]
    assert len(parts) > 1
    assert max(map(len, parts)) == INTERFACES.PART_LENGTH
    assert json.loads("".join(parts)) == interface


def test_a_package_counts_as_loaded_until_its_last_copy_is_unloaded(tmp_path):
    folder = region_package(tmp_path / "package", knows_rare=True)
    names = {"deployment": "copies", "revision": "copies-1"}
    labels = names | {"digest": read_manifest(folder).digest}
    first, second = (ServedModel("copies", names) for _ in range(2))

    async def count_copies():
        counts = []
        for step in (first.load(folder), second.load(folder), first.unload(), first.unload()):
            await step
            counts.append(REGISTRY.get_sample_value("sluice_packages_loaded", labels))
        await second.unload()
        return [*counts, REGISTRY.get_sample_value("sluice_packages_loaded", labels)]

    assert asyncio.run(count_copies()) == [1, 2, 1, 1, 0]
