"""Replays the records of 0.1 and 0.2, whose digests depend on the processor that wrote them.

With AVX-512, numpy's logarithms differ in the last bit. numpy selects its instructions when it is
imported, so only another process can replay a record with the other ones.
"""

import os
import pickle
import subprocess
import sys
from collections.abc import Iterable, Sequence
from typing import Final

import numpy as np
from sluice_base.processes import Child

from sluice_operator.rollout.replay import Entry, ReplayedDecision, replay_entries

_DISABLED: Final = "NPY_DISABLE_CPU_FEATURES"


def replay_portably(entries: Iterable[Entry]) -> list[ReplayedDecision]:
    """Replay the entries, and accept each decision that matches with or without AVX-512.

    One record can need both, because the operator's Pod can move to another node.
    """
    entries = list(entries)
    own = list(replay_entries(entries))
    if all(one.equal or not one.depends_on_processor for one in own):
        return own
    pairs = zip(own, _replay_in_child(entries) or own, strict=True)
    return [other if other.equal and not one.equal else one for one, other in pairs]


def _replay_in_child(entries: Sequence[Entry]) -> list[ReplayedDecision]:
    """Replay with AVX-512 switched the other way. Return nothing if that is not possible."""
    active = np.show_config("dicts").get("SIMD Extensions", {}).get("found", ())
    features = " ".join(one for one in active if one.startswith(("AVX512", "X86_V4")))
    if not (features or os.environ.get(_DISABLED)):
        return []
    command = [sys.executable, "-P", "-m", __name__]
    variables = os.environ | {_DISABLED: features, "NPY_ENABLE_CPU_FEATURES": ""}
    try:
        with Child(command, subprocess.PIPE, stdin=subprocess.PIPE, env=variables) as child:
            output, _ = child.communicate(pickle.dumps(entries))
        return [] if child.returncode else list(pickle.loads(output))  # noqa: S301
    except (OSError, pickle.UnpicklingError):
        return []  # the caller reports that the decision depends on the processor


if __name__ == "__main__":
    pickle.dump(list(replay_entries(pickle.load(sys.stdin.buffer))), sys.stdout.buffer)  # noqa: S301
