"""Sends the raw rows of a source through every entry point of the model that it trained."""

import csv
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import numpy as np
import pandas as pd
import sluice
from sluice_client import Predictor
from sluice_components.draft.infer import infer_project
from sluice_components.export.edge import export_edge
from sluice_components.model_inputs import select_inputs
from sluice_components.project.load import load_project
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import hold_lock
from sluice_package.model_loader import load_model

from support.forking.interpreters import serving_python
from support.models.stages import run_stages
from support.serving.process import Server, running

NAME = "loans"
TOLERANCE = 1e-4
"""Relative to the largest output. A compiled model differs by up to a tenth of this."""


def draft_from(folder: Path, source, target: str, **options):
    """Return the project that `sluice init` writes."""
    text = infer_project(NAME, source, folder, target, **options).text
    (folder / "sluice.yaml").write_text(text, encoding="utf-8")
    return load_project(folder / "sluice.yaml")


def read_rows(file: Path, source) -> dict[str, list[dict]]:
    """Return the rows as the standard library and pandas read them."""
    with file.open(newline="", encoding=source.encoding or "utf-8") as text:
        if file.suffix == ".jsonl":
            plain = list(map(json.loads, text))
            return {"json": plain, "pandas": pd.DataFrame(plain).to_dict("records")}
        plain = list(csv.DictReader(text, delimiter=source.separator or ","))
    frame = pd.read_csv(file, sep=source.separator or ",", encoding=source.encoding)
    return {"csv": plain, "pandas": frame.to_dict("records")}


class EntryPoints:
    """A trained model. Each `send_` method returns its outputs by name."""

    def __init__(self, folder: Path, package, server: Server) -> None:
        self.folder, self.package, self.server = folder, package, server
        self.output = "confidence" if package.contract.classes else "prediction"
        self.client = sluice.Client(home=folder / "home", workspace=folder / "workspace")
        self.names = ["http", "mlflow", "stream", "client", "python", "loaded", "batch"]
        self.names += ["grpc"] * (server.host == "mlserver")
        if "model.onnx" in package.manifest.files:
            export_edge(package, folder / "bundle")
            self.names.append("edge")

    def predict_offline(self) -> np.ndarray:
        """Apply the pickled model to the table of training, which has every row of the source."""
        model, columns = load_model(self.package), self.package.contract.input.columns
        inputs = select_inputs(pd.read_parquet(self.folder / "raw"), [one.name for one in columns])
        rule = self.package.contract
        if not rule.classes:
            return np.clip(model.predict(inputs), rule.minimum, rule.maximum)
        return model.predict_proba(inputs).max(axis=1)

    def count_differences(self, name: str, rows, expected) -> int:
        found = np.array(getattr(self, f"send_{name}")(rows)[self.output], dtype=float)
        if self.package.contract.threshold:  # the predicted class can be the less likely one
            found = np.maximum(found, 1 - found)
        return int((~(np.abs(found - expected) <= TOLERANCE * np.abs(expected).max())).sum())

    def post(self, body, headers=None):
        return self.server.client.post(
            f"/v2/models/{NAME}/infer",
            content=json.dumps(body),
            headers={"content-type": "application/json", **(headers or {})},
        )

    def send_http(self, body, headers=None):
        response = self.post(body, headers)
        assert response.is_success, response.text
        return {"prediction": response.json().get("predictions"), **response.json()}

    def send_mlflow(self, rows):
        return self.send_http({"dataframe_split": pd.DataFrame(rows).to_dict("split")})

    def send_stream(self, rows):
        records = json.loads(json.dumps(rows), parse_constant=lambda _: None)  # as the scorer does
        batch = {
            "records": records,
            "ids": list(map(str, range(len(rows)))),
            "subjects": [None] * len(rows),
        }
        found = self.send_http(batch, {"x-sluice-records": "1"})
        assert not found["problems"], found["problems"][0]
        return found["outputs"]

    def send_grpc(self, rows):
        script = Path(__file__).parents[1] / "serving" / "grpc_rows.py"
        command = [*serving_python(), str(script), str(self.server.grpc)]
        return json.loads(self._run(command, json.dumps(pd.json_normalize(rows).to_dict("list"))))

    def send_client(self, rows):
        with Predictor(str(self.server.client.base_url), NAME, allow_extra=True) as model:
            return pd.DataFrame([model.predict(row).outputs for row in rows])

    def send_python(self, rows):
        return self.client.predict(NAME, pd.DataFrame(rows))

    def send_loaded(self, rows):
        return self.client.load_model(self.package.folder).predict(pd.DataFrame(rows))

    def send_batch(self, rows):
        file, output = self.folder / "batch.jsonl", self.folder / "predictions.parquet"
        file.write_text("\n".join(map(json.dumps, rows)))
        self.client.predict_batch(self.package.folder, file, output)
        return pd.read_parquet(output)

    def send_edge(self, rows):
        lines = self._run([sys.executable, "-E", "-m", "bundle"], "\n".join(map(json.dumps, rows)))
        return pd.DataFrame(map(json.loads, lines.splitlines()))

    def _run(self, command, text):
        done = subprocess.run(
            command, input=text, text=True, capture_output=True, cwd=self.folder, check=False
        )
        assert done.returncode == 0, (done.stderr + done.stdout)[-1000:]
        return done.stdout


@contextmanager
def open_entry_points(folder: Path, project, host: str = "asgi") -> Iterator[EntryPoints]:
    """Train the project and serve its model. Only the host `mlserver` has gRPC."""
    package, home = run_stages(project, None, folder), Home(root=folder / "home")
    server = Server(
        folder=folder / "server", package=package.folder, digest=package.digest, host=host
    )
    home.root.mkdir(mode=0o700)
    with running(server), hold_lock(home):
        home.endpoint.write_text(json.dumps({"port": server.http, "pid": os.getpid()}))
        yield EntryPoints(folder, package, server)
