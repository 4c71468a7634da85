"""Intermediate search results that are passed between steps."""

import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from sluice_components.environment import digest_json
from sluice_components.project.config import as_parameter
from sluice_components.project.estimator import Estimator
from sluice_components.tune.trial import Scores

Plain = dict[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """An estimator and its scores."""

    estimator: Estimator
    scores: Scores


@dataclass(frozen=True, slots=True, kw_only=True)
class Findings:
    """The accumulated results of a step and all steps before it."""

    features: Plain
    """The `features` section after feature selection."""
    selection: Plain
    """The feature selection report, as model metadata."""
    results: tuple[Result, ...]


def identify(estimator: Estimator) -> str:
    """Return a digest of an estimator's class and parameters, regardless of parameter order."""
    parameters = json.loads(as_parameter(estimator)["parameters"])
    return digest_json([estimator.class_, json.dumps(parameters, sort_keys=True)])


def write_findings(found: Findings, to: Path) -> None:
    """Write the findings to a file for later steps."""
    results = [[as_parameter(one.estimator), one.scores] for one in found.results]
    plain = {"features": found.features, "selection": found.selection, "results": results}
    to.parent.mkdir(parents=True, exist_ok=True)
    to.write_text(json.dumps(plain), encoding="utf-8")


def read_findings(files: Sequence[str]) -> Findings:
    """Read and merge the findings of several steps, without duplicate results."""
    read = [json.loads(Path(file).read_text(encoding="utf-8")) for file in files]
    results = (_parse_result(*one) for plain in read for one in plain["results"])
    return Findings(
        features=read[0]["features"], selection=read[0]["selection"], results=_drop_copies(results)
    )


def _parse_result(estimator: Plain, scores: list[Any]) -> Result:
    return Result(estimator=Estimator.model_validate(estimator), scores=Scores.parse(scores))


def _drop_copies(results: Iterable[Result]) -> tuple[Result, ...]:
    return tuple({identify(one.estimator): one for one in results}.values())
