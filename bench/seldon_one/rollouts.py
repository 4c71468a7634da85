"""How rollouts go on Seldon Core 1: promoted, taken back while a replica crashes, shadowed.

`python bench/seldon_one/rollouts.py [--quick] [canary] [crash] [shadow]`

Two replicas of each revision, and users who send 40 requests a second. First a candidate that is as
good as stable is promoted. The next fails 5 % of the requests where stable fails 0.5 %, gets 20
requests a second, and one of its two replicas crashes again and again, so that Seldon moves no
traffic; measured is what users saw, from its first bad answer to its last answer of any kind. The
third gets copies, and labels come 20 s after the answers.

Runs on doubles, or on the real Seldon 1.17.1 that the environment names (docs/seldon-contract.md).
Prints a table and writes build/bench/seldon_one.json; exit 1 if something goes otherwise.
"""

import argparse
import json
import os
import random
import sys
import tempfile
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from uuid import uuid4

from ground import ROOT, Ground, ground
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_ledger.records import Label
from sluice_ledger.url import open_ledger

from support.eventually import eventually  # type: ignore[import-not-found]  # isort: skip
from support.local.packages import (  # type: ignore[import-not-found]  # isort: skip
    COMMON,
    RARE,
    UNHEARD,
    asking,
    copy_of,
    region_package,
)
from support.local.users import Users  # type: ignore[import-not-found]  # isort: skip

NAME = "churn"
PER_SECOND = 40.0
STABLE_FAILS, CANDIDATE_FAILS = 0.005, 0.05
LABEL_SECONDS = 20.0
WRONG = 0.1
LONGEST_SECONDS = 900.0
LINGER_SECONDS = 5.0
TARGET_SECONDS = 60.0
ERRORS = {"name": "errors", "metric": "ErrorRate", "comparison": "Relative", "margin": "2"}
SLO = {"name": "slo", "metric": "ErrorRate", "comparison": "Absolute", "margin": "0.1"}
LABELS = {
    "name": "labels",
    "metric": "Accuracy",
    "comparison": "Paired",
    "role": "Objective",
    "margin": "0.05",
}


@dataclass
class Crowd:
    """What users say, and the labels that follow."""

    ledger: str
    waiting: deque[tuple[float, str]] = field(default_factory=deque)

    def say(self, chance: random.Random) -> dict[str, Any]:
        """One request: some regions are known to few models, some to none."""
        drawn, request = chance.random(), str(uuid4())
        region = UNHEARD if drawn < STABLE_FAILS else RARE if drawn < CANDIDATE_FAILS else COMMON
        self.waiting.append((time.monotonic() + LABEL_SECONDS, request))
        return {"id": request, **asking(region)}

    def label(self, over: threading.Event) -> None:
        """Hand in each label a while after its answer."""
        ledger = open_ledger(self.ledger)
        while not over.wait(1.0):
            due = []
            while self.waiting and self.waiting[0][0] <= time.monotonic():
                due.append(self.waiting.popleft()[1])
            ledger.append_labels(
                Label(request_id=one, row=0, label=truth(one), at=time.time()) for one in due
            )


def truth(request: str) -> str:
    """Both models say 0 to everybody, and are right nine times in ten."""
    return "1" if random.Random(request).random() < WRONG else "0"


def main() -> int:
    """Measure, print, write; the exit status is 1 if something went otherwise."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("stories", nargs="*", help=f"{', '.join(STORIES)}; all if left out")
    parser.add_argument("--quick", action="store_true", help="the second candidate alone")
    given, begun = parser.parse_args(), time.monotonic()
    wanted = given.stories or (["crash"] if given.quick else list(STORIES))
    if unknown := set(wanted) - set(STORIES):
        parser.error(f"{unknown.pop()}: no such story; there are {', '.join(STORIES)}")
    with tempfile.TemporaryDirectory(prefix="seldon-one-") as name:
        folder = Path(name)
        with ground(folder, f"bench-{uuid4().hex[:6]}") as here, asked(here) as users:
            rows = played(here, users, folder, wanted)
    result = {
        "seldon": "real" if "SELDON_V1_KUBECONFIG" in os.environ else "double",
        "executor": "real" if "SELDON_EXECUTOR" in os.environ else "double",
        "rollouts": rows,
        "seconds": round(time.monotonic() - begun),
        "cores": os.cpu_count(),
        "load": round(os.getloadavg()[0], 1),
    }
    file = ROOT / "build" / "bench" / "seldon_one.json"
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(json.dumps(result, indent=1))
    print(json.dumps(result, indent=1))
    return 0 if all(row["as_wanted"] for row in rows) else 1


@contextmanager
def asked(here: Ground) -> Iterator[Users]:
    """Users from now on, and their labels."""
    crowd, over = Crowd(here.ledger), threading.Event()
    url = f"{here.url}/seldon/{here.namespace}/{NAME}/v2/models/model/infer"
    thread = threading.Thread(target=crowd.label, args=(over,), daemon=True)
    thread.start()
    yield Users(url=url, say=crowd.say, per_second=PER_SECOND)
    over.set()
    thread.join()


def played(here: Ground, users: Users, folder: Path, wanted: list[str]) -> list[dict[str, Any]]:
    """Every rollout in turn."""
    models = made(folder / "models")
    apply(here, models / "first", weighted())
    await_phase(here, "Healthy", models / "first")
    rows = []
    with users:
        for name in wanted:
            rows.append(STORIES[name](here, users, models / name))
            print(json.dumps(rows[-1]), flush=True)
    return rows


def made(folder: Path) -> Path:
    """Model packages: one for each story, of which the second fails more often."""
    good = region_package(folder / "first", knows_rare=True)
    for name in ("canary", "shadow"):
        copy_of(good, folder / name)
    region_package(folder / "crash", knows_rare=False)
    return folder


def promoted(here: Ground, users: Users, package: Path) -> dict[str, Any]:
    """A canary as good as stable."""
    begun = time.monotonic()
    apply(here, package, weighted())
    status = await_phase(here, "Healthy", package)
    return told("canary promoted", status, "Promoted", begun) | outside(users, begun)


def taken_back(here: Ground, users: Users, package: Path) -> dict[str, Any]:
    """Ten times the errors, and a replica that crashes."""
    begun = time.monotonic()
    apply(here, package, weighted())
    candidate = eventually(lambda: candidate_of(here, package), LONGEST_SECONDS)
    eventually(lambda: users.of(candidate), LONGEST_SECONDS)
    here.pods.crash(candidate)
    status = await_phase(here, "RolledBack", package)
    time.sleep(LINGER_SECONDS)
    seen = users.of(candidate)
    bad = [one.at for one in seen if one.is_failure]
    last = max(one.at for one in seen)
    row = told("bad canary with a crashing replica", status, "RolledBack", begun)
    row |= {
        "cause": status["history"][-1]["cause"],
        "answers": len(seen),
        "bad_answers": len(bad),
        "seconds_to_last_bad": round(max(bad) - min(bad), 1),
        "seconds_to_last_answer": round(last - min(bad), 1),
    }
    row["as_wanted"] &= row["seconds_to_last_answer"] <= TARGET_SECONDS
    return row


def shadowed(here: Ground, users: Users, package: Path) -> dict[str, Any]:
    """Copies alone, until labels that come late have shown that it is no worse."""
    begun = time.monotonic()
    mirror: list[dict[str, Any]] = [
        {"mirror": {"percent": 100}},
        {"analysis": {"gates": ["labels"]}},
    ]
    apply(here, package, [*mirror, {"setWeight": 50}], LABELS)
    candidate = eventually(lambda: candidate_of(here, package), LONGEST_SECONDS)
    eventually(lambda: here.status(NAME)["step"]["index"] >= len(mirror), LONGEST_SECONDS)
    answers = len(users.of(candidate))
    status = await_phase(here, "Healthy", package)
    row = told("shadow with late labels", status, "Promoted", begun) | outside(users, begun)
    row["answers_to_users_as_shadow"] = answers
    row["as_wanted"] &= not answers
    return row


def weighted() -> list[dict[str, Any]]:
    """Half of the users, until errors are known to be few."""
    return [{"setWeight": 50}, {"analysis": {"gates": ["slo"], "minDuration": "20s"}}]


def apply(here: Ground, package: Path, steps: list[dict[str, Any]], *more: dict[str, str]) -> None:
    """Ask for a model."""
    for step in steps:
        if "analysis" in step:
            step["analysis"] = {"maxDuration": "15m", **step["analysis"]}
    spec = {
        "backend": {"type": "SeldonV1", "ingress": "Istio"},
        "model": {"uri": package.as_uri(), "replicas": 2},
        "strategy": {"type": "Canary", "steps": steps},
        "gates": [ERRORS, SLO, *more],
        "rollback": {"bake": "0s"},
    }
    metadata = {"namespace": here.namespace, "name": NAME}
    typed = {"apiVersion": MODEL_DEPLOYMENT.api_version, "kind": MODEL_DEPLOYMENT.kind}
    here.apply({**typed, "metadata": metadata, "spec": spec})


def candidate_of(here: Ground, package: Path) -> str:
    """Name of the revision on trial, once it is this one."""
    found = here.status(NAME).get("candidate") or {}
    return str(found.get("name", "")) if found.get("uri") == package.as_uri() else ""


def await_phase(here: Ground, phase: str, package: Path) -> dict[str, Any]:
    """The status, once the attempt with a package has come to a phase."""

    def reached() -> dict[str, Any]:
        status = here.status(NAME)
        last = (status.get("history") or [{}])[-1].get("revision", {}).get("uri")
        stable = (status.get("stable") or {}).get("uri")
        assert status.get("phase") == phase, json.dumps(status)[:3000]
        assert package.as_uri() in {last, stable}, json.dumps(status)[:3000]
        return status

    return dict(eventually(reached, LONGEST_SECONDS, every=0.2))


def told(story: str, status: dict[str, Any], wanted: str, begun: float) -> dict[str, Any]:
    """How it ended, and after how long."""
    outcome = status["history"][-1]["outcome"]
    seconds = round(time.monotonic() - begun, 1)
    return {"story": story, "outcome": outcome, "seconds": seconds, "as_wanted": outcome == wanted}


def outside(users: Users, begun: float) -> dict[str, Any]:
    """Answers that users saw, and those that no model gave."""
    sent = [one for one in users.answers[:] if one.sent > begun]
    return {"requests": len(sent), "unanswered": sum(not one.revision for one in sent)}


STORIES: dict[str, Callable[[Ground, Users, Path], dict[str, Any]]] = {
    "canary": promoted,
    "crash": taken_back,
    "shadow": shadowed,
}


if __name__ == "__main__":
    sys.exit(main())
