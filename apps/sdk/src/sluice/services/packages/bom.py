"""Describes a package as a CycloneDX bill of materials.

It is derived from the sealed files alone, so every package has one, and it is always the same.

Source: cyclonedx.org/docs/1.6/json
"""

import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote
from uuid import NAMESPACE_URL, uuid5

from sluice_package.package import ModelPackage

from sluice.services.approvals.attestations import open_stored
from sluice.services.installation.registry_access import open_registry
from sluice.services.installation.target import Target

Plain = dict[str, Any]

_DATASETS: Final = {
    "raw": ("source_rows", "The rows that were read from the source"),
    "training": ("training_rows", "The rows on which the evaluated model was fitted"),
    "holdout": ("holdout_rows", "The rows on which the model was evaluated"),
    "refit": ("refit_rows", "The rows on which the packaged model was fitted"),
}
"""Each digest in the lineage, with the key of its row count and a description."""


def describe_model(model: str, target: Target, workspace: Path, registry: str = "") -> Plain:
    """Return the bill of materials of a registered version or a package folder."""
    with open_registry(target, workspace, registry) as opened, open_stored(model, opened) as stored:
        return build_bom(stored.package)


def build_bom(package: ModelPackage) -> Plain:
    """Return the bill of materials as JSON values."""
    datasets = list(_list_datasets(package))
    parts = [*datasets, *_list_libraries(package.lineage.get("environment", {}))]
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "serialNumber": uuid5(NAMESPACE_URL, package.digest).urn,
        "version": 1,
        "metadata": {"component": _describe_model(package, datasets)},
        "components": parts,
        "dependencies": [{"ref": "model", "dependsOn": [one["bom-ref"] for one in parts]}],
    }


def _describe_model(package: ModelPackage, datasets: list[Plain]) -> Plain:
    lineage, contract = package.lineage, package.contract
    project = lineage.get("parameters", {}).get("values", {})
    imported, code = lineage.get("import", {}), lineage.get("code", {})
    parameters = {
        "task": "classification" if contract.classes else "regression",
        "modelArchitecture": imported.get("class")
        or project.get("estimator", {}).get("class")
        or project.get("estimator", {}).get("function", {}).get("function"),
        "datasets": [] if imported else [{"ref": one["bom-ref"]} for one in datasets],
        "inputs": [{"format": f"{one.name}: {one.type}"} for one in contract.input.columns],
        "outputs": [{"format": contract.target}],
    }
    metrics = package.metrics.get("metrics", {})
    checks = {
        f"acceptance:{one['rule']}": "passed" if one["passed"] else "failed"
        for one in package.metrics.get("acceptance", ())
    } | {f"check:{one['name']}": one["state"] for one in package.metrics.get("checks", ())}
    return {
        "type": "machine-learning-model",
        "bom-ref": "model",
        "name": project.get("name") or "imported-model",
        "version": package.digest,
        "hashes": _to_hashes(package.digest),
        "modelCard": {
            "modelParameters": {name: value for name, value in parameters.items() if value},
            "quantitativeAnalysis": {
                "performanceMetrics": [
                    {"type": name, "value": repr(value)} for name, value in metrics.items()
                ]
            },
            "properties": _to_properties(checks | {"card": package.card}),
        },
        "components": [
            {"type": "file", "name": path, "hashes": _to_hashes(sha256)}
            for path, sha256 in sorted(package.manifest.files.items())
        ],
        "properties": _to_properties(
            {
                "commit": code.get("commit"),
                "code": code.get("digest"),
                "parameters": lineage.get("parameters", {}).get("digest"),
                "imported": imported.get("digest"),
            }
        ),
    }


def _list_datasets(package: ModelPackage) -> Iterator[Plain]:
    data = package.lineage.get("data", {})
    for name, (rows, description) in _DATASETS.items():
        if digest := data.get(name):
            sample = "The sample with which the model was imported; its training data is unknown"
            versions = data.get("versions", {}) if name == "raw" else {}
            yield {
                "type": "data",
                "bom-ref": f"data:{name}",
                "name": name,
                "description": sample if package.is_imported else description,
                "hashes": _to_hashes(digest),
                "data": [{"type": "dataset", "name": name}],
                "properties": _to_properties(
                    {"rows": data.get(rows)}
                    | {f"version:{source}": one for source, one in versions.items()}
                ),
            }


def _list_libraries(environment: Mapping[str, Any]) -> Iterator[Plain]:
    if python := environment.get("python"):
        yield {"type": "platform", "bom-ref": "python", "name": "python", "version": python}
    for requirement in dict.fromkeys(environment.get("requirements", ())):
        name, _, version = requirement.partition("==")
        purl = f"pkg:pypi/{re.sub('[-_]+', '-', name).lower()}@{quote(version, safe='')}"
        yield {
            "type": "library",
            "bom-ref": requirement,
            "name": name,
            "version": version,
            "purl": purl,
        }


def _to_hashes(digest: str) -> list[Plain]:
    return [{"alg": "SHA-256", "content": digest.removeprefix("sha256:")}]


def _to_properties(values: Mapping[str, object]) -> list[Plain]:
    given = ((name, value) for name, value in values.items() if value not in {None, ""})
    return [{"name": f"sluice:{name}", "value": str(value)} for name, value in given]
