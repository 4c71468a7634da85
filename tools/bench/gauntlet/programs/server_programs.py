# mypy: ignore-errors
# ruff: noqa: PLC0415, ANN001, ANN002, ANN201, ANN202
"""Ordinary servers of each framework, and calls through its own client. None imports Sluice.

`servers.py` runs each function in the framework's environment. $MODEL is a file with the weights of
a linear model.
"""

import asyncio
import json
import os
import sys
from pathlib import Path

import numpy as np

MODEL = json.loads(Path(os.environ["MODEL"]).read_text())
HOST = "127.0.0.1"


def _estimate(rows):
    rows = [[row[n] for n in MODEL["names"]] if isinstance(row, dict) else row for row in rows]
    return np.asarray(rows, dtype=float) @ MODEL["weights"] + MODEL["bias"]


def _score(rows):
    return 1 / (1 + np.exp(-_estimate(rows)))


def _serve_function(port, predict):
    import uvicorn
    from fastapi import FastAPI

    app = FastAPI()
    app.post("/predict")(predict)
    uvicorn.run(app, host=HOST, port=int(port), log_level="warning")


def serve_fastapi(port):
    """Serve a class and its probability for each record."""

    async def predict(rows: list[dict]):
        is_inverted = [row.get(MODEL.get("segment"), 0) >= 2 for row in rows]
        scores = abs(is_inverted - _score(rows))
        return [{"label": "yes" if p > 0.5 else "no", "probability": p} for p in scores]

    _serve_function(port, predict)


def serve_transformers(port):
    """Serve DistilBERT in the format of Hugging Face's inference endpoints."""
    from transformers import pipeline

    name = "distilbert/distilbert-base-uncased-finetuned-sst-2-english"
    classify = pipeline("text-classification", name)

    async def predict(body: dict):
        return classify(body["inputs"], truncation=True, max_length=MODEL["tokens"])

    _serve_function(port, predict)


def serve_bentoml(port):
    """Run `bentoml serve`."""
    Path("service.py").write_text(
        "import bentoml\nfrom server_programs import _score\n"
        "@bentoml.service(workers=1)\nclass Insurance:\n"
        "    @bentoml.api\n    def classify(self, rows: list[list[float]]) -> list[int]:\n"
        "        return [int(one > 0.5) for one in _score(rows)]\n"
    )
    _run_module("bentoml", "serve", "service:Insurance", "--host", HOST, "--port", port)


def serve_mlflow(port):
    """Run `mlflow models serve` for a scikit-learn regression."""
    import mlflow.sklearn
    from sklearn.linear_model import LinearRegression

    model = LinearRegression()
    model.coef_, model.intercept_ = np.array(MODEL["weights"]), MODEL["bias"]
    model.feature_names_in_ = np.array(MODEL["names"], dtype=object)
    mlflow.sklearn.save_model(model, "saved", pip_requirements=[], serialization_format="pickle")
    _run_module("mlflow", "models", "serve", "-m", "saved", "--env-manager=local", "-p", port)


def _run_module(*words):
    os.execv(sys.executable, [sys.executable, "-m", *words])


def serve_triton(port):
    """Serve the probabilities of both classes with Triton's Python backend."""
    from pytriton.decorators import batch
    from pytriton.model_config import ModelConfig, Tensor
    from pytriton.triton import Triton, TritonConfig

    @batch
    def infer(rows):
        return {"probabilities": np.stack([1 - _score(rows), _score(rows)], 1).astype(np.float32)}

    config = TritonConfig(
        http_address=HOST, http_port=int(port), allow_grpc=False, allow_metrics=False
    )
    with Triton(config=config) as triton:
        inputs = [Tensor(name="rows", dtype=np.float64, shape=(len(MODEL["names"]),))]
        outputs = [Tensor(name="probabilities", dtype=np.float32, shape=(2,))]
        triton.bind("m", infer, inputs, outputs, config=ModelConfig(max_batch_size=64))
        triton.serve()


def serve_kserve(port):
    """Serve both of KServe's protocols."""
    import kserve
    import uvicorn
    from kserve.utils.utils import get_predict_input, get_predict_response

    class Model(kserve.Model):
        def predict(self, payload, headers=None):
            classes = (_score(get_predict_input(payload)) > 0.5).astype(int)
            return get_predict_response(payload, classes, self.name)

    class Config(uvicorn.Config):  # KServe has no option to listen only on loopback
        def __init__(self, *given, **options):  # noqa: ANN003, ANN204
            super().__init__(*given, **options | {"host": HOST})

    uvicorn.Config, model = Config, Model("m")
    model.ready = True
    kserve.ModelServer(http_port=int(port), enable_grpc=False).start([model])


def call_fastapi(base, body):
    """FastAPI has no client of its own."""
    import httpx

    return httpx.Client(base_url=base).post("/predict", json=body).raise_for_status().json()


def call_transformers(base, body):
    """Use `huggingface_hub`."""
    from huggingface_hub import InferenceClient

    return InferenceClient(f"{base}/predict").text_classification(body["inputs"][0])


def call_bentoml(base, body):
    """Use BentoML's client, which first reads the service's schema."""
    import bentoml

    with bentoml.SyncHTTPClient(base) as client:
        return client.classify(**body)


def call_mlflow(base, body):
    """Use MLflow's scoring client, which sends `dataframe_split`."""
    import pandas as pd
    from mlflow.pyfunc.scoring_server.client import ScoringServerClient

    client = ScoringServerClient(*base.removeprefix("http://").split(":"))
    client.ping()
    return client.invoke(pd.DataFrame(body["dataframe_records"]))["predictions"]


def call_triton(base, body):
    """Use `tritonclient`, which sends and receives binary tensors."""
    from tritonclient.http import InferenceServerClient, InferInput

    client, (sent,) = InferenceServerClient(base.removeprefix("http://")), body["inputs"]
    rows = InferInput("rows", sent["shape"], "FP64")
    rows.set_data_from_numpy(np.array(sent["data"]).reshape(sent["shape"]))
    found = client.infer("m", [rows]).as_numpy("probabilities")
    return client.get_model_metadata("m"), found.tolist()


def call_kserve(base, body):
    """Use KServe's REST client."""
    from kserve import InferenceRESTClient, InferInput, InferRequest, RESTConfig

    client = InferenceRESTClient(RESTConfig(protocol="v1" if "instances" in body else "v2"))
    if "instances" in body:
        return asyncio.run(client.infer(base, body, "m"))
    request = InferRequest("m", [InferInput(**body["inputs"][0])])
    return asyncio.run(client.infer(base, request, "m")).outputs[0].data


def main():
    """Run `serve_NAME PORT`, or print the results of `call_NAME BODY URL...`."""
    name, first, *bases = sys.argv[1:]
    del sys.argv[1:]
    run = globals()[name]
    print(json.dumps([run(one, json.loads(first)) for one in bases] if bases else run(first)))
