"""The demo scenario, read from a project's `demo.yaml`. No column names are hard-coded."""

from datetime import date
from pathlib import Path
from typing import Annotated, Self

import yaml
from pydantic import BaseModel, ConfigDict, Field, ValidationError
from sluice_core.errors import SpecError
from sluice_core.yaml_loader import load_yaml_documents

_STRICT = ConfigDict(frozen=True, extra="forbid")


class Traffic(BaseModel):
    """The simulated traffic: rows of a table, sent in chronological order."""

    model_config = _STRICT

    file: Path
    """A Parquet file. Every column that is not named below is a model input."""
    id: str
    """Column with the request id."""
    asked: str
    """Column with the time of the request."""
    label: str
    """Column with the label, which is missing if it never arrives."""
    known: str
    """Column with the time at which the label arrives."""
    per_second: Annotated[float, Field(gt=0)]
    """Requests per second of real time."""
    sticky_users: Annotated[int, Field(ge=0)] = 0
    """The number of users who send back the route header that they received."""
    sticky_share: Annotated[float, Field(ge=0, le=1)] = 0.0
    """The share of requests that sticky users send."""


class ScenarioRollout(BaseModel):
    """One model and the rollout that deploys it."""

    model_config = _STRICT

    name: str
    """The name shown in the report and the summary."""
    story: str
    """A human-readable description of the candidate."""
    project: Path
    """The `sluice.yaml` that trains it."""
    deployment: Path
    """The ModelDeployment that deploys it."""
    outcome: str
    """The expected outcome of the rollout."""
    limit_seconds: Annotated[float, Field(gt=0)] = 360
    """The timeout for the rollout. A pause for an outage extends it."""
    traffic_from: date | None = None
    """The day (UTC) that the traffic skips to. It makes the rows that this rollout sees independent
    of how long the earlier rollouts took."""


class DemoScenario(BaseModel):
    """The whole demo, as `demo.yaml` describes it."""

    model_config = _STRICT

    deployment: str
    """Name of the ModelDeployment."""
    prepare: tuple[Path, ...]
    """Python scripts that write the raw tables and the traffic, in execution order."""
    traffic: Traffic
    opening: ScenarioRollout
    """The first model, which has no baseline to be compared with."""
    acts: Annotated[tuple[ScenarioRollout, ...], Field(min_length=1)]
    """The candidates, in order."""

    @classmethod
    def load(cls, path: Path) -> Self:
        """Load a scenario from a file.

        Raises:
            SpecError: The file cannot be read, or a field is invalid.
        """
        try:
            return cls.model_validate(next(iter(load_yaml_documents(path.read_text())), None))
        except OSError as error:
            raise SpecError(
                f"{path}: cannot read the file: {error.strerror}",
                hint="run the demo in a checkout of Sluice, or specify a folder that contains a"
                " demo.yaml",
                code="UnreadableFile",
            ) from error
        except yaml.YAMLError as error:
            raise SpecError(f"{path}: invalid YAML: {error}", code="InvalidYaml") from error
        except ValidationError as error:
            lines = (f"{path}: {'.'.join(map(str, e['loc']))}: {e['msg']}" for e in error.errors())
            raise SpecError("\n".join(lines), code="InvalidScenario") from None
