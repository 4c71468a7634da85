"""Reads the objects of a state directory or namespace, and reports corrupt ones."""

from collections.abc import Iterable
from difflib import get_close_matches
from typing import TypeVar

from pydantic import BaseModel, ValidationError
from sluice_base.text import join_names
from sluice_core.errors import DamagedError
from sluice_kube.resources import Kind, Object, labels_of, name_of
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.kube.folder import FolderApiServer
from sluice_operator.kube.server_side_apply import matches_selector

Parsed = TypeVar("Parsed", bound=BaseModel)
MAX_NAMES = 10


class StaleRequestError(Exception):
    """An object has changed since the user saw it, so the user's action was not recorded."""


def parse_object(kind: type[Parsed], body: Object) -> Parsed:
    """Parse an object into a pydantic model.

    Raises:
        DamagedError: The object does not match the model.
    """
    try:
        return kind.model_validate(body)
    except ValidationError as error:
        first = error.errors()[0]
        subject = f"{kind.__name__} {name_of(body)}" if "metadata" in body else kind.__name__
        raise DamagedError(
            f"{subject}: {'.'.join(map(str, first['loc']))}: {first['msg']}",
            hint="correct the object, or use the version of Sluice that wrote it",
            code="InvalidObject",
        ) from error


def list_objects(
    place: Rollouts, kind: Kind, selector: str = ""
) -> dict[str, Object | DamagedError]:
    """Return the objects by name. A corrupt file, which a local listing omits, gives an error."""
    if not isinstance(place.cluster, FolderApiServer):
        listed = place.cluster.list(kind, place.namespace, selector=selector)
        return {name_of(body): body for body in listed}
    found: dict[str, Object | DamagedError] = {}
    for _, name in place.cluster.keys(kind, place.namespace):
        try:
            body = place.cluster.get(kind, place.namespace, name)
            if body and matches_selector(labels_of(body), selector):
                found[name] = body
        except DamagedError as error:
            found[name] = error
    return found


def suggest_names(name: str, known: Iterable[str]) -> str:
    """Return a hint for an unknown name: close matches, or else the known names."""
    names = {one.casefold(): one for one in sorted(known)}
    if near := get_close_matches(name.casefold(), names):
        return f"did you mean {' or '.join(names[one] for one in near)}?"
    return f"available: {join_names([*names.values()], MAX_NAMES) or 'none'}"
