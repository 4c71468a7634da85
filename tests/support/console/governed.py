"""A governed installation with real packages, whose controller runs whenever a request waits."""

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from sluice.services.approvals import requests
from sluice.services.approvals.attestations import attest_package, submit_attestations
from sluice.services.installation.target import Target
from sluice_components.register.signatures import sign_package, write_signature
from sluice_core.phase import Phase
from sluice_core.signing.keys import PrivateKey
from sluice_kube.resources import GOVERNANCE_POLICY, MODEL_APPROVAL
from sluice_operator.local_mode.lock import hold_lock
from sluice_package.package import ModelPackage

from support.local.simulated import HEALTHY, SimulatedLaptop, wanted
from support.models.package_making import trip_package, trip_project
from support.rollout.clearance import OWNER, VALIDATOR, approval_body, policy_body
from support.signing import trust

KEY = PrivateKey.generate()
PAGE = "/deployments/default/churn/approval"


@dataclass(frozen=True)
class Package:
    folder: Path
    digest: str
    uri: str

    def attest(self):
        opened = ModelPackage.open(self.folder)
        return attest_package(opened, [sign_package(opened, KEY)])


def build_packages(folder: Path, *, improves: bool = False) -> list[Package]:
    """Two signed packages. The second has another estimator, and is better or has a new schema."""
    common = {"slices": ["hour"], "protected": ["carrier"]}
    schema = trip_project().model_dump(mode="json", by_alias=True)["schema"]
    schema[2]["categories"].append("DD")
    forest = {"class": "sklearn.ensemble.RandomForestClassifier"}
    forest["parameters"] = {"n_estimators": 10, "max_depth": 4}
    found = []
    both = (
        ({"estimator": forest}, {}) if improves else ({}, {"schema": schema, "estimator": forest})
    )
    for version, changes in enumerate(both, start=1):
        place = folder / "churn" / str(version) / "package"
        digest = trip_package(place.parent, trip_project(**common, **changes))
        write_signature(place.as_uri(), "", digest, sign_package(ModelPackage.open(place), KEY))
        found.append(Package(place, digest, f"models:/churn/{version}"))
    return found


class GovernedSite:
    def __init__(self, laptop: SimulatedLaptop) -> None:
        self.laptop, self.home = laptop, laptop.home
        self.target = Target(home=laptop.home.root)

    def govern(self) -> None:
        policy = policy_body(classes={}, keys=[trust(KEY).to_dict()])
        self.home.objects.put(GOVERNANCE_POLICY, policy)

    def deploy(self, package: Package, *, attach: bool = True, **spec: Any) -> None:
        """Apply a package. Unless its evidence is attached, the spec refers to its folder."""
        uri = package.uri if attach else package.folder.as_uri()
        if attach:
            submit_attestations(self.home.rollouts, package.attest())
        stated = {"owner": OWNER, "purpose": "Find customers who are about to leave"}
        spec = {"model": {"uri": uri, "digest": package.digest}, "governance": stated} | spec
        self.laptop.world.behaviours[spec["model"]["uri"]] = HEALTHY
        self.home.apply(wanted("1", **spec))
        self.laptop.run(1)

    def approve(self, role: str, by: str, reason: str = "Reviewed") -> None:
        status = self.home.rollouts.find("churn")["status"]["governance"]
        body = approval_body((status["digest"], status["policyDigest"]), by, role, reason=reason)
        self.home.objects.create(MODEL_APPROVAL, body)
        self.laptop.run(1)

    def release(self, package: Package) -> None:
        self.deploy(package)
        self.approve("Owner", OWNER)
        self.approve("Validator", VALIDATOR)
        self.laptop.until(Phase.HEALTHY)

    def list_decisions(self) -> list[dict[str, Any]]:
        return [body["spec"] for body in self.home.objects.list(MODEL_APPROVAL)]


@contextmanager
def run_site(folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[GovernedSite]:
    laptop = SimulatedLaptop.at(folder / ".sluice")
    laptop.world.now = datetime.now(UTC)
    clock = SimpleNamespace(monotonic=lambda: laptop.seconds, sleep=laptop.run)
    monkeypatch.setattr(requests, "time", clock)
    laptop.home.endpoint.write_text(json.dumps({"port": 1, "pid": os.getpid()}))
    with hold_lock(laptop.home):
        yield GovernedSite(laptop)
