"""The packaging step."""

from typing import Any

from sluice_components.artifacts import Artifact, Dataset, Input, Model, Output, component


@component
def package(
    model: Input[Model],
    raw: Input[Dataset],
    train: Input[Dataset],
    evaluation: Input[Artifact],
    project: dict[str, Any],
    commit: str,
    package: Output[Model],
    quarantine: Input[Dataset] = None,
    holdout: Input[Dataset] = None,
) -> str:
    """Package the model with its contract, profile, lineage and card. Return the digest."""
    from sluice_components.package.stage import package_plain
    from sluice_components.parameter import read_metadata

    paths = {
        "model": model.path,
        "train": train.path,
        "evaluation": evaluation.path,
        "package": package.path,
    }
    if holdout is not None:
        paths["holdout"] = holdout.path
    origin = {"raw_digest": raw.metadata["digest"], "commit": commit}
    origin["versions"] = dict(raw.metadata.get("versions", {}))
    origin["spellings"] = raw.metadata.get("spellings", "")
    if "privacy" in raw.metadata:
        origin["privacy"] = dict(raw.metadata["privacy"])
    if quarantine is not None:
        counts = read_metadata(quarantine)
        read = int(raw.metadata.get("rows", counts["rows"]))
        origin |= {
            "source_rows": read,
            "filtered_rows": read - int(counts["rows"]),
            "quarantined": {name: int(n) for name, n in counts["reasons"].items()},
            "quarantined_rows": int(counts["quarantined"]),
        }
    facts = read_metadata(model)
    warnings, chosen = facts["warnings"], facts.get("estimator")
    tuned = facts.get("threshold")
    package.metadata.update(package_plain(paths, project, origin, warnings, chosen, tuned=tuned))
    return str(package.metadata["digest"])
