"""A loaded model publishes its interface as a metric."""

from prometheus_client import REGISTRY
from sluice_package.interface import InputInterface, ModelInterface
from sluice_serving.metrics import INTERFACES
from sluice_serving.settings import RuntimeSettings


def test_a_long_interface_is_published_in_parts_that_restore_it():
    inputs = tuple(InputInterface(name=f'größe "{n}"', type="float") for n in range(100))
    interface = ModelInterface(inputs=inputs, classes={"a": 0.5, "b": None})
    INTERFACES.publish(RuntimeSettings(deployment="wide", revision="wide-1"), interface)
    parts = [
        sample.labels["json"]
        for family in REGISTRY.collect()
        for sample in family.samples
        if sample.name == "sluice_model_interface" and sample.labels["revision"] == "wide-1"
    ]
    assert len(parts) > 1
    assert max(map(len, parts)) == INTERFACES.PART_LENGTH
    assert ModelInterface.model_validate_json("".join(parts)) == interface
