"""Kill and restart a local controller at one of its writes, then check the result."""

import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import timedelta
from enum import StrEnum
from pathlib import Path
from typing import Any, Never

from sluice_core.phase import Outcome, Phase
from sluice_kube.resources import Kind, Object
from sluice_operator.kube.folder import FolderApiServer
from sluice_operator.local_mode.home import KINDS, Home
from sluice_operator.simulation.behaviour import Traffic
from sluice_operator.simulation.world import World

from support.local.simulated import FAILING, HEALTHY, NAME, SimulatedLaptop, revision_name

LONGEST = timedelta(minutes=5)
V1, V2 = revision_name("v1"), revision_name("v2")
CANARY_WEIGHT = 20
MEMORY = Path("/dev/shm")
"""An in-memory file system, because a run writes thousands of files."""


class Strike(StrEnum):
    """When the controller is killed."""

    BEFORE = "before"
    TORN = "in the middle of"
    AFTER = "after"


class Killed(BaseException):
    """The process was killed."""


class MortalFolder(FolderApiServer):
    """Kills its process at one of its writes, and the next process at a later one."""

    writes = 0
    kills = 0
    kill_at = 0
    strike = Strike.BEFORE
    gaps: Sequence[int] = ()
    """Writes from one kill to the next."""

    def _save(self, kind: Kind, record: Any) -> Object:
        self._meet(Strike.BEFORE)
        if self._is_hit(Strike.TORN):
            path = self.path(kind, (record.system.get("namespace", ""), record.system["name"]))
            path.parent.mkdir(parents=True, exist_ok=True)
            path.with_name(f".{path.name}.1.new").write_text('{"kind": "Model')
            self._end()
        saved = super()._save(kind, record)
        self._meet(Strike.AFTER)
        return saved

    def _remove(self, kind: Kind, record: Any) -> Object:
        self._meet(Strike.BEFORE)
        removed = super()._remove(kind, record)
        self._meet(Strike.AFTER)
        return removed

    def _is_hit(self, strike: Strike) -> bool:
        return self.writes == self.kill_at and self.strike == strike

    def _meet(self, strike: Strike) -> None:
        self.writes += strike is Strike.BEFORE
        if self._is_hit(strike):
            self._end()

    def _end(self) -> Never:
        self.kill_at = self.writes + self.gaps[self.kills] if self.kills < len(self.gaps) else 0
        self.kills += 1
        raise Killed


@dataclass(frozen=True)
class Ending:
    """The result of one run."""

    wrong: str
    """Empty if nothing went wrong."""
    writes: int
    kills: int


def play(
    *,
    good: bool,
    kill_at: int = 0,
    strike: Strike = Strike.BEFORE,
    seed: int = 1,
    gaps: Sequence[int] = (),
) -> Ending:
    """Run a complete canary, and kill the controller at the given write.

    It is killed again after each of the gaps, which are counted in writes.
    """
    with tempfile.TemporaryDirectory(dir=MEMORY if MEMORY.is_dir() else None) as folder:
        home = Home(root=Path(folder))
        objects = MortalFolder(home.root / "objects", KINDS)
        home.__dict__["objects"] = objects
        world = World(traffic=Traffic(per_second=100), seed=seed)
        laptop = SimulatedLaptop(home=home, world=world)
        laptop.wants("v1").run(4)
        laptop.wants("v2", HEALTHY if good else FAILING)
        objects.writes, objects.kill_at, objects.strike = 0, kill_at, strike
        objects.gaps = gaps
        return Ending(_wrong(laptop, good=good), objects.writes, objects.kills)


def _wrong(laptop: SimulatedLaptop, *, good: bool) -> str:
    """The first thing that should not have happened."""
    end = laptop.now + LONGEST
    while len(laptop.status.history) < 2 or laptop.status.phase not in {
        Phase.HEALTHY,
        Phase.ROLLED_BACK,
    }:
        try:
            laptop.run(0.5)
        except Killed:
            laptop.restart()
        weight = laptop.world.routes.weights.get(V2, 0)
        if not good and weight > CANARY_WEIGHT:
            return f"a bad candidate has {weight} %"
        if laptop.now > end:
            return f"stuck in {laptop.status.phase}: {laptop.status.message}"
    outcome, stable = laptop.status.history[-1].outcome, V2 if good else V1
    if outcome is not (Outcome.PROMOTED if good else Outcome.ROLLED_BACK):
        return f"ended as {outcome}"
    if dict(laptop.world.routes.weights) != {stable: 100}:
        return f"routes are {laptop.world.routes}"
    replay = list(laptop.home.replay(NAME, 2))
    if not all(replayed.equal for replayed in replay):
        return "a decision cannot be replayed"
    return ""
