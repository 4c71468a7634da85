"""The shadow simulator of the benchmarks, which tests also use."""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).parents[3] / "tools" / "bench" / "judge"))
from shadow_rollout import ShadowRollout, SimulatedPairLog, SimulatedPairs

__all__ = ["ShadowRollout", "SimulatedPairLog", "SimulatedPairs"]
