"""A loaded model publishes its interface as a metric."""

import json

from prometheus_client import REGISTRY
from sluice_serving.metrics import INTERFACES
from sluice_serving.settings import RuntimeSettings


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
