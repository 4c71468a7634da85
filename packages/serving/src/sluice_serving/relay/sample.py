"""Describes a server's model as a package, which is what the recorders read."""

from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pydantic import BaseModel
from sluice_package.contract import Contract
from sluice_package.extraction import PredictionReader
from sluice_package.interface import describe_interface
from sluice_package.layout import CONTRACT, LINEAGE, METRICS, OBJECTIVE, PROFILE
from sluice_package.manifest import Manifest
from sluice_package.objective import Goal, Objective, read_objective
from sluice_package.package import ModelPackage
from sluice_package.profile import Profile
from sluice_package.schema import Column, ColumnType, Schema
from sluice_package.segments import read_segments
from typing_extensions import override

from sluice_serving.relay.settings import RelaySettings
from sluice_serving.response import CONFIDENCE, PREDICTION

_UNKNOWN_INPUTS = Schema(columns=(Column(name="request", type=ColumnType.STRING),))
"""A contract needs an input. This one is never profiled, recorded or published."""


@dataclass(frozen=True, kw_only=True)
class ServerPackage(ModelPackage):
    """The sample, if there is one, with the classes and objective of the spec."""

    documents: dict[str, bytes]
    sample: ModelPackage | None

    @override
    def read(self, path: str) -> bytes:
        return self.documents.get(path) or super().read(path)

    def describe_interface(self) -> dict[str, Any]:
        """Return the interface, whose inputs are unknown without a sample."""
        objective = read_objective(self)
        outputs = {PREDICTION: "BYTES" if self.contract.classes else "FP64"}
        outputs |= {CONFIDENCE: "FP64"} if objective.has_probabilities else {}
        found = describe_interface(
            self.contract, self.profile, outputs, read_segments(self), objective=objective
        )
        return found if self.sample else found | {"inputs": None}


def build_package(
    server: RelaySettings, reader: PredictionReader, folder: Path | None
) -> ServerPackage:
    """Combine the spec with the sample in a folder.

    Raises:
        PackageError: The sample is corrupt.
    """
    sample = ModelPackage.open(folder) if folder else None
    objective = _choose_objective(server, reader, sample)
    contract = Contract(
        input=_allow_fractions(sample.contract.input) if sample else _UNKNOWN_INPUTS,
        target=sample.contract.target if sample else PREDICTION,
        classes=reader.classes,
        positive=objective.positive,
    )
    parts: dict[str, BaseModel] = {CONTRACT: contract, OBJECTIVE: objective}
    parts |= {} if sample else {PROFILE: Profile(rows=0, columns={})}
    documents = {path: one.model_dump_json().encode() for path, one in parts.items()}
    documents |= {} if sample else {LINEAGE: b"{}", METRICS: b"{}"}
    files = dict.fromkeys(documents, "") | (sample.manifest.files if sample else {})
    manifest = Manifest.model_construct(
        format=1, digest=sample.digest if sample else "", files=files
    )
    return ServerPackage(
        folder=folder or Path(), manifest=manifest, documents=documents, sample=sample
    )


def _allow_fractions(schema: Schema) -> Schema:
    """Whole numbers in a sample do not show that the server requires them."""
    wider = {"type": ColumnType.FLOAT}
    return Schema(
        columns=tuple(
            one.model_copy(update=wider) if one.type is ColumnType.INTEGER else one
            for one in schema.columns
        )
    )


def _choose_objective(
    server: RelaySettings, reader: PredictionReader, sample: ModelPackage | None
) -> Objective:
    """Only the spec declares a goal, so that adding or removing a sample needs no acceptance."""
    if sample and set(sample.contract.classes) == set(reader.classes):
        found = read_objective(sample)
    elif reader.classes:
        found = Objective(goal=Goal.CLASSIFY)
    else:
        found = Objective(goal=Goal.AMOUNT)
    given = server.objective
    keeps_positive = found.positive and not (given or server.response.get("positive"))
    return Objective(
        goal=Goal(given.goal) if given and not server.is_judged_on_feedback else found.goal,
        is_declared=given is not None,
        positive=found.positive if keeps_positive else reader.positive,
        has_probabilities=reader.has_confidence,
        loss=None if reader.classes else "squared",
        error_cap=(given.error_cap if given else None) or found.error_cap,
        has_total=found.has_total,
    )
