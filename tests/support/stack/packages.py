"""Light models for the stack, uploaded to its object store without training there.

They predict from the region alone, and fail on a region that they were not fitted with.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from types import MappingProxyType
from typing import Any

import pandas as pd
from sklearn.dummy import DummyClassifier
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import Pipeline
from sklearn.preprocessing import OneHotEncoder
from sluice_package.profile import profile_frame
from sluice_package.seal import seal

from support.local.packages import COMMON, CONTRACT, RARE, REGION, UNHEARD
from support.models.packages import TARGET, write_model
from support.stack.training import BUCKET, Trainer

TRUTH: Mapping[str, int] = MappingProxyType({COMMON: 1, "b": 0, RARE: 1})
"""The true label of each region."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Shelf:
    """Packages in the store of a stack."""

    trainer: Trainer

    def lay(self, name: str, regions: Sequence[str] = tuple(TRUTH), *, guess: bool = False) -> str:
        """URI of a new revision that knows some regions, and is right about them or guesses."""
        self.copy(write_light(self.trainer.folder / name, regions, guess=guess), f"light/{name}")
        return f"s3://{BUCKET}/light/{name}"

    def publish(self, folder: Path, frame: pd.DataFrame, target: str) -> str:
        """URI of a package of the model in the folder, which was fitted on these rows."""
        _seal(folder, frame)
        self.copy(folder, target)
        return f"s3://{BUCKET}/{target}"

    def copy(self, folder: Path, target: str) -> None:
        """Copy a folder into the store."""
        with self.trainer.store() as store:
            for file in folder.rglob("*"):
                if file.is_file():
                    key = f"{target}/{file.relative_to(folder)}"
                    store.put_object(Bucket=BUCKET, Key=key, Body=file.read_bytes())


def write_light(
    folder: Path, regions: Sequence[str] = tuple(TRUTH), *, guess: bool = False
) -> Path:
    """A package that knows some regions, and is right about them or guesses."""
    frame = pd.DataFrame({REGION: [*regions] * 20})
    frame[TARGET] = frame[REGION].map(TRUTH)
    estimator = DummyClassifier() if guess else LogisticRegression(C=100)
    model = Pipeline([("encode", OneHotEncoder(handle_unknown="error")), ("estimator", estimator)])
    write_model(folder, model.fit(frame[[REGION]], frame[TARGET]))
    _seal(folder, frame)
    return folder


def _seal(folder: Path, frame: pd.DataFrame) -> None:
    seal(
        folder,
        contract=CONTRACT,
        profile=profile_frame(frame, CONTRACT.profiled),
        lineage={"data": "sha256:00", "code": folder.name},
        metrics={"accepted": True},
        card=f"# {folder.name}\n",
    )


def light_rows(number: int, unknown: float, rare: float) -> list[dict[str, Any]]:
    """Requests about regions with their labels, in these shares."""
    few, none = round(rare * number), round(unknown * number)
    regions = [(COMMON, "b")[row % 2] for row in range(number - few - none)]
    return [_asking(region) for region in (*regions, *[RARE] * few, *[UNHEARD] * none)]


def _asking(region: str) -> dict[str, Any]:
    asked = {"name": REGION, "shape": [1], "datatype": "BYTES", "data": [region]}
    return {"inputs": [asked], "label": str(TRUTH.get(region, 0))}
