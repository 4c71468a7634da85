"""A simulated local installation whose audit log has a governed release."""

import shutil
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any

from sluice.services.approvals.attestations import attest_package, submit_attestations
from sluice_components.register.audit import build_events
from sluice_components.registry import RegisteredVersion
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb
from sluice_kube.resources import GOVERNANCE_POLICY
from sluice_ledger.audit.folder import EventFolder
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_package.package import ModelPackage

from support.ledger.rows import answered
from support.local.audited import AuditedLaptop
from support.local.simulated import NAME, uri
from support.models.package_making import trip_package
from support.rollout.clearance import OWNER, VALIDATOR, policy_body


@dataclass(frozen=True)
class Site:
    """Version 1 predates the policy. 2 is a real package, approved and promoted fully."""

    folder: Path
    package: ModelPackage
    canary: datetime
    """A time at which version 2 had 20% of the traffic."""


def approve(laptop: AuditedLaptop, version: str, validator: str = VALIDATOR, **spec: Any) -> None:
    laptop.decide(version, OWNER, "Owner", **spec)
    laptop.decide(version, validator, "Validator", **spec)


def build_site(folder: Path, reason: str = "Checked <b>by group</b>") -> Site:
    trip_package(folder)
    package = ModelPackage.open(folder / "package")
    version = RegisteredVersion(
        name=NAME, version="2", run="run-2", source="", digest=package.digest
    )
    EventFolder(folder / "build/sluice/audit").put(build_events(package, NAME, version, OWNER))
    laptop = AuditedLaptop.at(folder / ".sluice").deploy("1").until_stable("1").run(2)
    laptop.home.objects.create(GOVERNANCE_POLICY, policy_body())
    submit_attestations(laptop.home.rollouts, attest_package(package, ()))
    laptop.deploy("2", model={"uri": uri("2"), "digest": package.digest}).run(2)
    approve(laptop, "2", digest=package.digest, reason=reason)
    status = laptop.until(Phase.PROGRESSING).run(2).status
    assert status.candidate is not None
    assert status.stable is not None
    canary, at = laptop.now, laptop.now.timestamp()
    with SqliteLedger(laptop.ledger_file) as ledger:
        ledger.append_predictions([answered("r1", status.candidate.name, at=at)])
        ledger.append_predictions([answered("r0", status.stable.name, at=at)])
    laptop.run(1).home.ask(NAME, ActionVerb.PROMOTE_FULL, status.candidate.name, "Month end")
    laptop.until_stable("2").run(2).controller.audit.close()  # leaves the ledger in one file
    return Site(folder, package, canary)


def copy_site(made: Site, folder: Path) -> Site:
    for name in (".sluice", "build"):
        shutil.copytree(made.folder / name, folder / name)
    return Site(folder, made.package, made.canary)


def continue_at(site: Site) -> AuditedLaptop:
    laptop = AuditedLaptop.at(site.folder / ".sluice")
    laptop.pass_time(site.canary - laptop.now + (site.canary - laptop.now) * 10)
    return laptop
