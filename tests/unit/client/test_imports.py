"""The client and `import sluice` stay light. `tools/bench/client/footprint.py` measures it."""

import subprocess
import sys
from importlib.metadata import distribution

import pytest
from packaging.requirements import Requirement

HEAVY = {"pandas", "numpy", "pyarrow", "mlflow", "sklearn", "kfp", "kubernetes"}
LIMIT_BYTES = 30_000_000


@pytest.mark.parametrize(
    ("code", "unwanted"),
    [
        ("import sluice; sluice.Client(); sluice.train", {"httpx"}),
        ("from sluice_client import *", {"sluice", "sluice_ledger", "pydantic"}),
        ("import sluice_client.tasks", {"sluice", "httpx"}),
    ],
)
def test_no_large_library_is_imported(code, unwanted):
    command = [sys.executable, "-c", f"{code}; import sys; print(*sys.modules)"]
    loaded = subprocess.run(command, check=True, capture_output=True, text=True).stdout.split()
    assert not set(loaded) & (HEAVY | unwanted)


def list_dependencies(name):
    required = map(Requirement, distribution(name).requires or ())
    direct = [one.name for one in required if not one.marker or one.marker.evaluate({"extra": ""})]
    return {name}.union(*map(list_dependencies, direct))


def test_the_client_and_its_dependencies_are_small():
    names = list_dependencies("sluice-client")
    assert [name for name in names if name.startswith("sluice")] == ["sluice-client"]
    size = sum(file.size or 0 for name in names for file in distribution(name).files)
    assert 0 < size < LIMIT_BYTES
