"""The peer of `online.py`, which runs it with Feast's interpreter: FOLDER ONLINE_STORE_JSON.

Each line of input is null for a fill, or the keys of several reads. Each reply is a line with the
CPU seconds and the sum of the first feature.
"""

import contextlib
import json
import sys
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path

from feast import Entity, FeatureStore, FeatureView, Field, FileSource, RepoConfig, ValueType  # type: ignore[import-not-found]
from feast.data_format import ParquetFormat  # type: ignore[import-not-found]
from feast.types import Float64  # type: ignore[import-not-found]

folder, online = Path(sys.argv[1]), json.loads(sys.argv[2])
names = [f"f{number}" for number in range(10)]
store = FeatureStore(
    config=RepoConfig(
        project="online",
        provider="local",
        registry={"path": str(folder / f"registry-{online['type']}.db"), "cache_ttl_seconds": 0},
        offline_store={"type": "duckdb"},
        online_store=online,
        entity_key_serialization_version=3,
    )
)
customer = Entity(name="customer", value_type=ValueType.INT64)
profile = FeatureView(
    name="profile",
    entities=[customer],
    ttl=timedelta(days=30),
    schema=[Field(name=name, dtype=Float64) for name in names],
    source=FileSource(
        path=str(folder / "events.parquet"), timestamp_field="at", file_format=ParquetFormat()
    ),
)
store.apply([customer, profile])
features = [f"profile:{name}" for name in names]
with contextlib.redirect_stdout(sys.stderr):  # the first fill imports more modules
    store.materialize(datetime.now(UTC) - timedelta(hours=1), datetime.now(UTC))
for line in sys.stdin:
    reads, total, now = json.loads(line), 0.0, datetime.now(UTC)
    began = time.process_time()
    if reads is None:
        with contextlib.redirect_stdout(sys.stderr):
            store.materialize(now - timedelta(days=30), now)
    for keys in reads or ():
        total += sum(store.get_online_features(features, {"customer": keys}).to_dict()["f0"])
    print(json.dumps([time.process_time() - began, total]), flush=True)
