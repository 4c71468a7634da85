"""Recognizes a model that was deployed before, although its package has another digest.

A package also records the git commit and the comparison with the champion. Both can change while
the model does not: after a promotion, the same training run compares the model with itself.
"""

from typing import Final

from sluice_package.layout import CARD, HISTORY, LINEAGE, METRICS
from sluice_package.package import ModelPackage

from sluice_components.environment import digest_json
from sluice_components.registry import CHAMPION, RegisteredVersion
from sluice_components.registry_file import LazyClient

MODEL_TAG: Final = "sluice.model"
_OUTCOME_TAG: Final = "sluice.rollout.outcome"


def digest_model(package: ModelPackage) -> str:
    """Return a digest of the model's files, data, code, parameters and environment."""
    files = package.manifest.files
    kept = {path: files[path] for path in files if path not in {CARD, HISTORY, LINEAGE, METRICS}}
    return digest_json([kept, {**package.lineage, "code": package.lineage["code"]["digest"]}])


def find_deployed_version(
    client: LazyClient, name: str, package: ModelPackage
) -> RegisteredVersion | None:
    """Return the champion if it is the same model, or else the newest match with a rollout."""
    same = client.find_tagged(name, MODEL_TAG, digest_model(package))
    if not same:
        return None
    found = client.find_alias(name, CHAMPION)
    if found is None or found.version not in same:
        tried = [number for number, tags in same.items() if _OUTCOME_TAG in tags]
        found = client.find_version(name, tried[0]) if tried else None
    return found
