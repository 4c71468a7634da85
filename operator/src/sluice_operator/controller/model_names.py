"""Short model names, such as `churn/3`, which are shown next to revision hashes.

The names are for display only. Decisions, journals and digests do not contain them.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import TYPE_CHECKING

from sluice_core.model_name import format_model

if TYPE_CHECKING:
    from sluice_core.api.status import RegistryStatus
    from sluice_core.types import Revision

    from sluice_operator.rollout.status import Status

_REVISION = re.compile(r"(?<![\w/.-])[a-z0-9][a-z0-9-]*-[0-9a-f]{8}(?![\w/-])")


def name_model(revision: Revision, registry: RegistryStatus | None = None) -> str:
    """Return the model name of a revision. A pinned alias is replaced by its version."""
    pinned = {one.name: one.uri for one in registry.pinned} if registry else {}
    return format_model(pinned.get(revision.name) or revision.uri)


def name_models(status: Status, registry: RegistryStatus | None = None) -> dict[str, str]:
    """Return the model name of each revision that the status refers to."""
    current = status.stable, status.candidate, status.previous, status.standby
    revisions = *(past.revision for past in status.history), *filter(None, current)
    return {revision.name: name_model(revision, registry) for revision in revisions}


def add_model_names(text: str, models: Mapping[str, str]) -> str:
    """Add the model's name to the first mention of each revision in the text."""
    unnamed = dict(models)

    def add_name(found: re.Match[str]) -> str:
        model = unnamed.pop(found[0], "")
        return f"{model} ({found[0]})" if model else found[0]

    return _REVISION.sub(add_name, text)
