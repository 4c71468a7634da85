"""Run one candidate in local mode, from the apply to its last response to a user.

Simulated users call the real components: Envoy, a server for each revision, and the controller
of `sluice up` in its own process. All times come from the users and from Envoy.
"""

import json
import random
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from sluice_core.api.load import parse
from sluice_core.types import Routes
from sluice_operator.local.envoy_admin import EnvoyAdmin
from sluice_operator.rollout.revision import build_revision

sys.path.insert(0, str(Path(__file__).parents[3] / "tests"))

from support.eventually import eventually  # type: ignore[import-not-found]
from support.local.packages import (  # type: ignore[import-not-found]
    COMMON,
    RARE,
    UNHEARD,
    asking,
)
from support.local.users import Users  # type: ignore[import-not-found]
from support.local.world import DEFAULT_ERRORS, NAME, Laptop, watched  # type: ignore[import-not-found]

STABLE_FAILS = 0.005
CANDIDATE_FAILS = 0.05
"""Shares of all requests, selected by content. Only the stable revision knows the rare region."""
LOOK_SECONDS = 0.02
LINGER_SECONDS = 1.0
"""How long users continue after the router drops the candidate, to see which revision responds."""
LONGEST_SECONDS = 120.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Trial:
    """A candidate's effect on users. Times are in seconds from its first error."""

    revision: str
    taken_back: bool
    """Whether the router dropped the candidate."""
    zero_seconds: float | None
    """Time until the router first reported no candidate. None if there was no error."""
    last_answer_seconds: float | None
    """Time until its last response to any user, including users with a sticky route."""
    bad_answers: int
    requests: int
    """Total number of responses from the candidate."""
    per_second: float
    """The candidate's response rate while it had traffic."""
    pinned: int
    """Number of users pinned to the candidate when the router dropped it."""
    cause: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Bench:
    """The local installation, its users, and an independent observer of its router."""

    laptop: Laptop
    users: Users
    router: EnvoyAdmin
    weight: int
    """The candidate's traffic percentage."""

    def routes(self) -> Routes:
        """Return the routes that the router reports."""
        return self.router.routes().get(NAME, Routes())

    def tried(self, *, bad: bool, watched_seconds: float) -> Trial:
        """Send traffic to a new candidate until it is rolled back or time runs out."""
        revision = self._applied(self.laptop.package(knows_rare=not bad))
        eventually(lambda: self.routes().weights.get(revision) == self.weight, within=90)
        self.users.come_anew()
        begin = time.monotonic()
        gone = self._watched(lambda: not self._leads_to(revision), watched_seconds)
        return self._trial(revision, begin, time.monotonic(), gone=gone)

    def _trial(self, revision: str, begin: float, end: float, *, gone: bool) -> Trial:
        """Return the results of a candidate that had traffic between two times."""
        pinned = self.users.pinned_to(revision)
        cause = self._cause() if gone else ""
        time.sleep(LINGER_SECONDS if gone else 0)
        answers = self.users.of(revision, sent_after=begin)
        bad = [answer for answer in answers if answer.is_failure]
        first_bad = min((answer.at for answer in bad), default=None)
        last = max((answer.at for answer in answers), default=begin)
        return Trial(
            revision=revision,
            taken_back=gone,
            zero_seconds=end - first_bad if gone and first_bad else None,
            last_answer_seconds=last - first_bad if gone and first_bad else None,
            bad_answers=len(bad),
            requests=len(answers),
            per_second=len(answers) / (end - begin),
            pinned=pinned,
            cause=cause,
        )

    def _applied(self, package: Path) -> str:
        policy = watched(self.weight) | {"gates": [DEFAULT_ERRORS]}
        wanted = parse(self.laptop.document(package, **policy))
        self.laptop.home.apply(wanted)
        return build_revision(NAME, wanted.spec).name

    def _leads_to(self, revision: str) -> bool:
        routes = self.routes()
        return revision in routes.weights or revision in routes.mirror

    def _watched(self, happened: Callable[[], bool], seconds: float) -> bool:
        deadline = time.monotonic() + seconds
        while not happened():
            if time.monotonic() > deadline:
                return False
            time.sleep(LOOK_SECONDS)
        return True

    def _cause(self) -> str:
        seen = self.laptop.until(lambda seen: seen["phase"] == "RolledBack")
        return str(seen["history"][-1]["cause"])


def said(chance: random.Random) -> dict[str, Any]:
    """Return the next request. Its content determines which model fails on it."""
    drawn = chance.random()
    if drawn < STABLE_FAILS:
        return dict(asking(UNHEARD))
    return dict(asking(RARE if drawn < CANDIDATE_FAILS else COMMON))


def admin_of(laptop: Laptop) -> EnvoyAdmin:
    """Return the admin address that the running Envoy was configured with."""
    bootstrap = json.loads((laptop.home.root / "envoy" / "bootstrap.json").read_text())
    return EnvoyAdmin(bootstrap["admin"]["address"]["socket_address"]["port_value"])
