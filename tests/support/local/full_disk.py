"""Local mode with a temporarily full disk. This is a script, because the limit is per process.

`python full_disk.py HOME healthy|failing restart|go-on` prints its observations as JSON. A file
size limit simulates the full disk: the same writes fail, with another errno.
"""

import json
import sys
from pathlib import Path
from typing import Any

from sluice_core.phase import Phase

from support.file_size_limit import limit_file_size
from support.local.simulated import FAILING, HEALTHY, NAME, SimulatedLaptop

ROOM_BYTES = 64
FULL_SECONDS = 30
START_SECONDS = 3
"""Enough for a model server to start again."""


def picture(laptop: SimulatedLaptop) -> dict[str, Any]:
    """The state saved on disk, and the actual state."""
    status = laptop.status
    replay = list(laptop.home.replay(NAME, 2))
    drafts = [path.name for path in laptop.home.root.rglob(".*") if path.is_file()]
    drafts = [name for name in drafts if name != ".gitignore"]
    return {
        "phase": status.phase,
        "outcomes": [past.outcome for past in status.history],
        "weights": dict(laptop.world.routes.weights),
        "told": [event.reason for event in laptop.told],
        "decisions": len(replay),
        "replay_is_equal": all(replayed.equal for replayed in replay),
        "drafts": drafts,
    }


def main(folder: Path, behaviour: str, after: str) -> None:
    """Fill the disk in the middle of a canary."""
    laptop = SimulatedLaptop.at(folder).wants("v1").until(Phase.HEALTHY)
    candidate = {"healthy": HEALTHY, "failing": FAILING}[behaviour]
    laptop.wants("v2", candidate).until(Phase.PROGRESSING)
    pictures = [picture(laptop)]
    with limit_file_size(ROOM_BYTES):
        laptop.run(FULL_SECONDS)
        pictures.append(picture(laptop))
    if after == "restart":
        laptop.restart()
        laptop.run(START_SECONDS)
        pictures.append(picture(laptop))
    laptop.run(FULL_SECONDS)
    pictures.append(picture(laptop))
    json.dump(pictures, sys.stdout)


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2], sys.argv[3])
