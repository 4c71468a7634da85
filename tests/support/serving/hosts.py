"""Fixtures that run a test on both model servers, and hold them to the same snapshots."""

import re

import pytest
from syrupy.extensions.amber import AmberSnapshotExtension

HOSTS = ("asgi", "mlserver")


class SharedSnapshots(AmberSnapshotExtension):
    @classmethod
    def get_snapshot_name(cls, **named):
        name = super().get_snapshot_name(**named)
        return re.sub(r"\[(asgi|mlserver)\]|(?<=\[)(asgi|mlserver)-", "", name, count=1)


@pytest.fixture(scope="module", params=HOSTS)
def host(request):
    return request.param


@pytest.fixture
def snapshot(snapshot):
    return snapshot.use_extension(SharedSnapshots)
