"""Detects external edits to managed objects that the engine has corrected.

The engine compares each object with its desired state, so it cannot distinguish an external edit
from its own next step. Comparing with the objects after the last pass can.
"""

from collections.abc import Iterator, Mapping

from sluice_kube.errors import ConflictError, SluiceError
from sluice_kube.interface import Plain
from sluice_kube.resources import Kind, Object, name_of

from sluice_operator.backend.objects import is_terminating
from sluice_operator.controller.state import DeploymentState

Specs = Mapping[tuple[Kind, str], Plain]
"""The spec of each object, by kind and name."""


def collect_specs(owned: Mapping[Kind, tuple[Object, ...]]) -> Specs:
    """Return the spec of each object that is not being deleted."""
    return {
        (kind, name_of(body)): body.get("spec") or body.get("data") or {}
        for kind, bodies in owned.items()
        for body in bodies
        if not is_terminating(body)
    }


def find_corrections(
    state: DeploymentState, found: Specs, now: Specs, refused: SluiceError | None
) -> tuple[str, ...]:
    """Describe the external edits reverted since the last pass, and store the current specs."""
    edits = tuple(_format_corrections(state.written, found, now))
    if not isinstance(refused, ConflictError):  # after a conflict, the copy is another writer's
        state.written = now
    return edits


def _format_corrections(before: Specs, found: Specs, now: Specs) -> Iterator[str]:
    for key, spec in before.items():
        kind, name = key
        if key not in now:
            continue
        if key not in found:
            yield f"{kind.kind} {name} was deleted outside of Sluice and has been recreated"
            continue
        fields = sorted(
            field
            for field in spec.keys() | found[key].keys()
            if found[key].get(field) != spec.get(field) == now[key].get(field)
        )
        if fields:
            yield (
                f"{kind.kind} {name} was changed outside of Sluice ({', '.join(fields)}) and has"
                " been restored"
            )
