"""Clients of a model in the stack, which run in a Pod, and the responses that they received."""

import gzip
import json
from base64 import b64encode
from collections import Counter
from dataclasses import dataclass
from typing import Any

from support.data.training_projects import tumour_rows
from support.eventually import eventually
from support.house import version
from support.stack.image_pod import STRICT, KubectlError, kubectl
from support.stack.installation import FILES, NAMESPACE, Stack
from support.stack.packages import light_rows
from support.stack.training import COMMON, RARE, numeric_names

Seen = list[tuple[float, Counter[tuple[str, int]]]]
"""Response counts over time, by revision and status."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """What users do."""

    model: str
    url: str = "http://sluice-gateway/v2/models/{model}/infer"
    rate: float = 40.0
    unknown: float = 0.01
    """Share of requests that no revision can serve, because the side is unknown."""
    rare: float = 0.1
    """Share of requests about a side that only some revisions know."""
    sticky: float = 0.0
    """Share of users who keep the route that they were given."""
    labels: bool = False
    late: float = 0.0
    """Seconds between a prediction and its label."""
    every: float = 1.0
    """Seconds between two reports of the responses."""

    light: bool = False
    """Whether the model is one of `support.stack.packages`."""

    def rows(self, number: int = 1000) -> list[dict[str, Any]]:
        """Requests and their labels, in the ratio of the plan."""
        if self.light:
            return light_rows(number, self.unknown, self.rare)
        table = tumour_rows().sample(number, replace=True, random_state=7).reset_index(drop=True)
        table["side"] = [COMMON[row % 2] for row in table.index]
        known = table.index < number - self.unknown * number
        table.loc[table.index >= number - (self.unknown + self.rare) * number, "side"] = RARE
        table.loc[~known, "side"] = "none"
        names = numeric_names()
        return [_request(row, names) for row in table.to_dict("records")]


def request_of(plan: Plan) -> dict[str, Any]:
    """One request of these users, as a file would hold it."""
    return {"inputs": plan.rows()[0]["inputs"]}


def _request(row: dict[Any, Any], names: list[str]) -> dict[str, Any]:
    numbers = [
        {"name": name, "shape": [1], "datatype": "FP64", "data": [float(row[name])]}
        for name in names
    ]
    side = {"name": "side", "shape": [1], "datatype": "BYTES", "data": [row["side"]]}
    return {"inputs": [*numbers, side], "label": str(int(row["benign"]))}


@dataclass(frozen=True, slots=True, kw_only=True)
class Users:
    """A Pod of users."""

    stack: Stack
    plan: Plan

    @property
    def name(self) -> str:
        """The name of the Pod."""
        return f"users-of-{self.plan.model}"

    def start(self) -> None:
        """Start sending requests, and return after the first responses."""
        plan = {
            "url": self.plan.url.format(model=self.plan.model),
            "rate": self.plan.rate,
            "rows": self.plan.rows(),
            "ledger": "http://sluice-ledger:8080" if self.plan.labels else "",
            "sticky": self.plan.sticky,
            "late": self.plan.late,
            "every": self.plan.every,
        }
        packed = b64encode(gzip.compress(json.dumps(plan).encode(), 6)).decode()
        files = {
            "binaryData": {"plan.json.gz": packed},
            "data": {"users.py": (FILES / "users.py").read_text()},
        }
        head = {"apiVersion": "v1", "metadata": {"name": self.name}}
        # use create, because apply would also copy the whole plan into an annotation
        for body in ({"kind": "ConfigMap", **files}, {"kind": "Pod", "spec": self._spec()}):
            kubectl("create", "-n", NAMESPACE, "-f", "-", stdin=json.dumps(head | body))
        eventually(self.seen, within=120, every=1.0)

    def stop(self) -> None:
        """Stop sending requests."""
        kubectl("delete", "pod", self.name, "-n", NAMESPACE, "--grace-period=0", "--force")
        kubectl("delete", "configmap", self.name, "-n", NAMESPACE)

    def seen(self) -> Seen:
        """All response counts so far."""
        try:
            said = kubectl("logs", "-n", NAMESPACE, self.name)
        except KubectlError as error:
            raise AssertionError(str(error)) from error
        lines = [json.loads(line) for line in said.splitlines() if line.startswith('{"at"')]
        return [(line["at"], _counted(line["seen"])) for line in lines]

    def totals(self) -> Counter[tuple[str, int]]:
        """All response counts so far, summed over time."""
        return sum((counts for _, counts in self.seen()), Counter())

    def _spec(self) -> dict[str, Any]:
        container = {
            "name": "users",
            "image": f"sluice-components:{version()}",
            "imagePullPolicy": "Never",
            "command": ["python3", "/users/users.py"],
            "securityContext": STRICT,
            "volumeMounts": [
                {"name": "users", "mountPath": "/users"},
                {"name": "token", "mountPath": "/token"},
            ],
        }
        return {
            "restartPolicy": "Never",
            "enableServiceLinks": False,
            "automountServiceAccountToken": False,
            "terminationGracePeriodSeconds": 1,
            "securityContext": {
                "runAsNonRoot": True,
                "seccompProfile": {"type": "RuntimeDefault"},
            },
            "containers": [container],
            "volumes": [
                {"name": "users", "configMap": {"name": self.name}},
                {"name": "token", "secret": {"secretName": "sluice-ledger"}},
            ],
        }


def _counted(seen: dict[str, int]) -> Counter[tuple[str, int]]:
    pairs = ((key.rpartition(" "), count) for key, count in seen.items())
    return Counter({(who, int(status)): count for (who, _, status), count in pairs})
