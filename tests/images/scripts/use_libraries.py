"""Run inside the components image, and use each library that has native code or data files."""

import io
import json
import os

import boto3
import fastavro
import lightgbm
import mlflow
import pandas as pd
import python_calamine
import xgboost
from pyarrow import dataset, fs
from sklearn.datasets import load_diabetes

rows, target = load_diabetes(return_X_y=True, as_frame=True)
results = {}

for model in (lightgbm.LGBMRegressor(verbosity=-1), xgboost.XGBRegressor()):
    results[type(model).__name__] = model.fit(rows, target).score(rows, target) > 0.8

store = fs.S3FileSystem(endpoint_override=os.environ["AWS_ENDPOINT_URL"], region="us-east-1")
for codec in ("snappy", "zstd"):
    key = f"check/{codec}.parquet"
    boto3.client("s3").put_object(Bucket="mlflow", Key=key, Body=rows.to_parquet(compression=codec))
    read = dataset.dataset(f"mlflow/{key}", filesystem=store).to_table().to_pandas()
    results[f"parquet-{codec}"] = read.equals(rows)

avro = io.BytesIO()
schema = {"type": "record", "name": "row", "fields": [{"name": "age", "type": "double"}]}
fastavro.writer(avro, schema, rows[["age"]].to_dict("records"), codec="snappy")
avro.seek(0)
results["avro"] = pd.DataFrame(list(fastavro.reader(avro))).equals(rows[["age"]])
results["excel"] = hasattr(python_calamine, "CalamineWorkbook")

with mlflow.start_run() as run:
    mlflow.log_text("checked", "note.txt")
results["mlflow"] = mlflow.artifacts.load_text(f"{run.info.artifact_uri}/note.txt") == "checked"

print(json.dumps(results))  # noqa: T201 - the test reads it from the log
