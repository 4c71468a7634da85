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

Parameter = Mapping[str, Any]


def get_parameter(spec: Mapping[str, Any], name: str) -> str:
    """Return the value of a model's parameter, or "" if it has none."""
    return next(
        (str(one["value"]) for one in spec.get("parameters") or () if one["name"] == name), ""
    )


def order_parameters(
    parameters: Sequence[Parameter], present: Sequence[Parameter], *, reload: bool
) -> list[Parameter]:
    """Return the parameters in their current order, or reversed to force a `reload`."""
    first = parameters[0]["name"]
    turned = len(present) > 1 and present[-1]["name"] == first
    return list(reversed(parameters)) if turned != reload else list(parameters)
