"""An object store on a claim of our default size has room for users' own buckets.

Source: SeaweedFS 4.34. Each bucket is a collection, and so is the filer's log. A collection starts
with `master.volume_growth.copy_1` volumes (7 by default), and free space limits the number of
volumes (`MaybeAdjustVolumeMax` in weed/storage/store.go). Without a free volume, a new bucket
accepts no objects.
"""

import pytest
from support.charts.helm import alone, containers, named, profile, rendered

GROWTH = "WEED_MASTER_VOLUME_GROWTH_COPY_1"
BUCKETS = 5
"""Our buckets and a few user buckets."""
OF_THE_FILE_SYSTEM = 0.05
"""The share of a disk that is reserved for root."""
MAX_VOLUME_BYTES = 32 << 30
UNITS = {"Gi": 1024, "Mi": 1}


def megabytes(size: str) -> float:
    return float(size[:-2]) * UNITS[size[-2:]]


@pytest.mark.parametrize(
    "values",
    [alone("object-store"), *map(profile, ("dev", "kind", "staging"))],
    ids=str,
)
def test_there_is_room_for_user_buckets(values) -> None:
    objects = rendered(values)
    store = named(objects, "StatefulSet", "sluice-object-store")
    claim = named(objects, "PersistentVolumeClaim", "sluice-object-store")
    (weed,) = containers(store["spec"]["template"]["spec"])[-1:]
    (limit,) = (one for one in weed["args"] if one.startswith("-master.volumeSizeLimitMB="))
    growth = next((int(one["value"]) for one in weed.get("env", ()) if one["name"] == GROWTH), 7)
    size = megabytes(claim["spec"]["resources"]["requests"]["storage"])
    volumes = size * (1 - OF_THE_FILE_SYSTEM) // int(limit.partition("=")[2])
    assert volumes >= (1 + BUCKETS) * growth


def test_a_vacuum_compacts_exactly_the_volumes_with_a_deleted_byte() -> None:
    """SeaweedFS compacts a volume whose share of deleted bytes is at least the threshold."""
    store = named(rendered(alone("object-store")), "StatefulSet", "sluice-object-store")
    (weed,) = containers(store["spec"]["template"]["spec"])[-1:]
    options = dict(one.partition("=")[::2] for one in weed["args"])
    assert 0 < float(options.get("-master.garbageThreshold", 0.3)) <= 1 / MAX_VOLUME_BYTES
