"""A FastAPI server on the node, which deployments use by URL or by image."""

import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from support.stack.backends import Served
from support.stack.image_pod import NODE, kubectl
from support.stack.installation import FILES, NAMESPACE
from support.stack.packages import TRUTH

IMAGE, URL = "acme/regions:1", "http://regions:8080"
MODEL = {
    "request": {"example": '{"region": "b"}'},
    "response": {"prediction": "churn", "classes": ["0", "1"]},
    "allowMirroring": True,
}
SHADOW = {
    "strategy": {
        "type": "Shadow",
        "steps": [
            {"mirror": {"percent": 100}},
            {"analysis": {"gates": ["accuracy", "errors"], "maxDuration": "20m"}},
        ],
    },
    "gates": [
        {"name": "accuracy", "metric": "Accuracy", "comparison": "Paired", "margin": "0.05"},
        {"name": "errors", "metric": "ErrorRate", "comparison": "Absolute", "margin": "0.05"},
    ],
    "rollback": {"bake": "0s"},
}


@contextmanager
def start_servers() -> Iterator[str]:
    """Serve `URL` during the block, and yield the image's reference."""
    subprocess.run([NODE, "image", FILES / "regions", IMAGE], check=True)
    manifest = ("-n", NAMESPACE, "-f", str(FILES / "regions" / "server.yaml"))
    kubectl("apply", *manifest)
    yield subprocess.check_output([NODE, "digest", IMAGE], text=True).strip()
    kubectl("delete", "--now", *manifest)


@dataclass(kw_only=True)
class OwnServer:
    """A deployment of that server."""

    served: Served
    image: str
    version: str = ""

    def apply_url(self, version: str, **model: object) -> None:
        self._apply(version, {"url": f"{URL}/{version}"} | model, {})

    def apply_image(self, version: str, policy: dict | None = None, **model: object) -> None:
        self._apply(version, {"image": self.image, "port": 80} | model, policy or {})

    def write_secret(self, **keys: str) -> None:
        head = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "regions"}}
        self.served.cluster.stack.apply(head | {"stringData": keys})

    def ask_and_label(self) -> None:
        """Send requests, which stable must answer correctly, and submit their labels."""
        cluster, records = self.served.cluster, []
        for region, label in [*TRUTH.items()] * 10:
            path = f"/v2/models/{self.served.name}/server/predict"
            answer = cluster.gateway.post(path, json={"region": region}).raise_for_status()
            if answer.content != b'{"churn":%d}' % label:  # `eventually` would retry an assertion
                raise RuntimeError(answer.text)
            request_id = answer.headers["x-request-id"]
            records.append({"request_id": request_id, "label": label, "at": time.time()})
        cluster.ledger.post("/v1/labels", json={"records": records}).raise_for_status()

    def judge(self, outcome: str) -> dict:
        def step(status: dict) -> bool:
            if status["phase"] != "Preparing":
                self.ask_and_label()
            return self._has_ended(status)

        self.served.until(step)
        return self.until_outcome(outcome)

    def until_outcome(self, outcome: str) -> dict:
        status = self.served.until(self._has_ended)
        assert status["history"][-1]["outcome"] == outcome, status["message"]
        return status

    def _has_ended(self, status: dict) -> bool:
        is_idle = status["phase"] in {"Healthy", "RolledBack"}
        return is_idle and status["history"][-1]["revision"]["uri"].endswith(f"#{self.version}")

    def _apply(self, version: str, model: dict, policy: dict) -> None:
        self.version = version
        self.served.apply_model(MODEL | {"version": version} | model, SHADOW | policy)
