"""Reads the ModelDeployment to rehearse from a file, a document or an installation."""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml
from sluice_core.api.gate_templates import NO_TEMPLATES, Templates, resolve_spec
from sluice_core.api.load import load, load_documents, parse
from sluice_core.api.v1alpha1 import ModelDeployment, Spec

from sluice.services.installation.target import Target


@dataclass(frozen=True, slots=True, kw_only=True)
class Policy:
    """A ModelDeployment with its effective spec."""

    deployment: ModelDeployment
    spec: Spec
    """The spec with gate templates and defaults applied."""
    text: str
    """The ModelDeployment in YAML, for the report."""
    project: Path | None = None
    """The project file that `spec.retraining` names."""


def read_policy(source: Path | str | Mapping[str, Any], target: Target) -> Policy:
    """Read a file, the deployment with a name, or a document.

    Raises:
        SpecError: The deployment or one of its gate templates is missing or invalid.
    """
    if isinstance(source, Path):
        templates, deployment = load_documents(source).gates, load(source)
        text = source.read_text(encoding="utf-8")
    else:
        templates = NO_TEMPLATES
        deployment = _find_applied(source, target) if isinstance(source, str) else parse(source)
        document = deployment.model_dump(mode="json", by_alias=True, exclude_unset=True)
        text = yaml.safe_dump(document, sort_keys=False)
    spec = _resolve_spec(target, deployment.spec, templates)
    folder = source.parent if isinstance(source, Path) else Path()
    project = (
        folder / spec.retraining.project if spec.retraining and spec.retraining.project else None
    )
    return Policy(deployment=deployment, spec=spec, text=text, project=project)


def _find_applied(name: str, target: Target) -> ModelDeployment:
    from sluice.services.rollouts.status import open_rollouts  # noqa: PLC0415 - slow to import

    return open_rollouts(target).wanted(name)


def _resolve_spec(target: Target, spec: Spec, templates: Templates) -> Spec:
    if target.is_explicit:
        from sluice.services.installation.choice import choose_installation  # noqa: PLC0415 - slow to import

        return choose_installation(target).open_objects().in_force(spec, templates)
    return resolve_spec(spec, templates)
