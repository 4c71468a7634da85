"""The peer of `history.py`, which runs it with Feast's interpreter: FOLDER STORE REPEATS."""

import json
import sys
import time
from datetime import timedelta
from pathlib import Path

import pandas as pd
import pyarrow.compute as pc
from feast import Entity, FeatureStore, FeatureView, Field, FileSource, RepoConfig, ValueType  # type: ignore[import-not-found]
from feast.data_format import ParquetFormat  # type: ignore[import-not-found]
from feast.types import Float64  # type: ignore[import-not-found]

folder, kind, repeats = Path(sys.argv[1]), sys.argv[2], int(sys.argv[3])
names = [f"f{number}" for number in range(10)]
store = FeatureStore(
    config=RepoConfig(
        project="history",
        provider="local",
        registry=str(folder / f"{kind}.db"),
        offline_store={"type": kind},
        online_store={"type": "sqlite", "path": str(folder / "online.db")},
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
seconds = []
for _ in range(repeats):
    began = time.process_time()
    rows = pd.read_parquet(folder / "rows.parquet")
    found = store.get_historical_features(rows, [f"profile:{name}" for name in names]).to_arrow()
    seconds.append(time.process_time() - began)
print(json.dumps([min(seconds), pc.count(found["f0"]).as_py(), pc.sum(found["f0"]).as_py()]))
