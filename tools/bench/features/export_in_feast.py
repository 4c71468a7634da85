"""Reads an exported repository with Feast. `feast_exchange.py` runs this in Feast's environment."""

import subprocess
import sys
from pathlib import Path

import pandas as pd
from feast import FeatureStore  # type: ignore[import-not-found]

repository, moment = Path(sys.argv[1]), pd.Timestamp(sys.argv[2])
subprocess.run([Path(sys.executable).with_name("feast"), "apply"], cwd=repository, check=True)
store = FeatureStore(repository)
features = [
    f"{view.name}:{one.name}" for view in store.list_feature_views() for one in view.features
]
rows = pd.read_parquet("rows.parquet")
store.get_historical_features(rows, features).to_df().to_parquet("history.parquet")
store.materialize(pd.Timestamp("1969-01-01", tz="UTC"), moment)
keys = rows.loc[rows.event_timestamp == moment, ["origin", "dest", "tailnum"]].to_dict("records")
store.get_online_features(features, keys).to_df().to_parquet("online.parquet")
