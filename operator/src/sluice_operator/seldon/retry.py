"""Makes Seldon retry a model that it failed to load. No I/O.

Seldon reloads only a model that changes, and a fixed package keeps its URI. A retry therefore
reverses the order of the parameters. Seldon sees a new version and loads it, while model servers
get the same names and values.

Source: Seldon Core 2.6.0 and 2.10.2, `ModelEqualityCheck` compares the parameters as a list, and
the agent writes them into a map. Seldon Core 1.17.1 passes them to the Pods as a list in a
variable.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from sluice_core.types import DesiredTraffic, Revision

from sluice_operator.seldon.observed import ObservedObjects

TRIED_ANNOTATION = "sluice.dev/tried"
"""When a model that failed to load was retried."""
Parameter = Mapping[str, Any]


def retry_annotation(
    routing: DesiredTraffic, revision: Revision, name: str, seen: ObservedObjects, held: str
) -> str:
    """Return the retry annotation: a new time to reload the model, or else the current value.

    Args:
        routing: The desired routing.
        revision: The revision whose package is requested.
        name: The Model or predictor that serves it, as named in `seen.failed_now`.
        seen: The state observed in this pass.
        held: The current value of the annotation.
    """
    if routing.preparing_since is None or revision != (routing.candidate or routing.stable):
        return held
    return routing.preparing_since.isoformat() if name in seen.failed_now else held


def order_parameters(
    parameters: Sequence[Parameter], present: Sequence[Parameter], *, reload: bool
) -> list[Parameter]:
    """Return the parameters in their current order, or reversed to force a `reload`."""
    first = parameters[0]["name"]
    turned = len(present) > 1 and present[-1]["name"] == first
    return list(reversed(parameters)) if turned != reload else list(parameters)
