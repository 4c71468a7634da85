"""Two versions of an unmodified FastAPI server, from their URLs to a verdict."""

import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

import httpx
import pandas as pd
import pytest
import sluice
import uvicorn
from fastapi import FastAPI
from sluice_core.api.load import load
from sluice_package.package import ModelPackage
from sluice_serving.download import download_package
from support.eventually import eventually
from support.servers.object_store import object_store

ROWS = [{"age": 20 + n % 50, "town": "ab"[n % 2]} for n in range(600)]
TABLE = pd.DataFrame(ROWS).assign(y=lambda rows: rows["age"] > 40)


@contextmanager
def serve(limit: int) -> Iterator[str]:
    app = FastAPI()

    @app.post("/predict")
    async def predict(rows: list[dict[str, int | str]]):
        return {"labels": [int(one["age"]) > limit for one in rows]}

    server = uvicorn.Server(uvicorn.Config(app, log_config=None, ws="none", loop="none"))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        (thread := threading.Thread(target=server.run, args=([listener],))).start()
        try:
            yield f"http://127.0.0.1:{listener.getsockname()[1]}"
        finally:
            server.should_exit = True
            thread.join()


def test_a_worse_version_that_is_deployed_at_once_is_rolled_back(tmp_path, request):
    client = sluice.Client(home=tmp_path / "my home", workspace=tmp_path)
    request.addfinalizer(client.down)
    with serve(40) as old, serve(60) as new, httpx.Client() as http:
        today = sluice.Server(
            f"{old}/predict",
            request=ROWS[:1],
            sample=TABLE,
            target="y",
            slices=["town"],
            allow_mirroring=True,
        )
        client.deploy(today, name="churn")
        rollout = client.deploy(sluice.Server(new, version="2"), name="churn")
        eventually(lambda: rollout.status().gates, within=90)
        url = f"{client.up()}/v2/models/churn/server/predict"

        def is_rolled_back():
            for start in range(0, len(ROWS), 30):
                answer = http.post(url, json=ROWS[start : start + 1])
                assert (
                    answer.content
                    == http.post(f"{old}/predict", json=ROWS[start : start + 1]).content
                )
                label = {
                    "request_id": answer.headers["x-request-id"],
                    "label": bool(TABLE["y"][start]),
                    "at": time.time(),
                }
                http.post(
                    url.partition("/v2")[0] + "/v1/labels", json={"records": [label]}
                ).raise_for_status()
            return rollout.status().phase == "RolledBack"

        eventually(is_rolled_back, within=90)
        with pytest.raises(sluice.RolloutError, match="#2 was rolled back: Gate quality"):
            rollout.wait()
        with pytest.raises(sluice.InvalidInputError, match="/v2/models/churn/server"):
            client.predict("churn", TABLE[:1])
        eventually(lambda: "has no baseline" in client.monitor("churn").signals.to_csv(), within=90)
        assert "etrain the" not in client.monitor("churn").signals.to_csv()


def test_a_pod_can_download_the_stored_sample(tmp_path, monkeypatch):
    server = sluice.Server(
        "http://old.invalid/predict",
        request=ROWS[:1],
        response=[True],
        sample=TABLE,
        target="y",
        sample_to="s3://models/samples",
        allow_mirroring=True,
    )
    with object_store(tmp_path) as store:
        (store.root / "models").mkdir()
        for name, value in store.environment.items():
            monkeypatch.setenv(name, value)
        file = sluice.Client(home=tmp_path).write_deployment(
            "churn", tmp_path / "c.yaml", server=server
        )
        download_package(str(load(file).spec.model.sample), tmp_path / "copy", {})
    assert ModelPackage.open(tmp_path / "copy").profile.rows == len(ROWS)
