"""Real model packages that succeed or raise real errors, depending on the request."""

import shutil
from pathlib import Path
from typing import Any

from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import Pipeline
from sklearn.preprocessing import OneHotEncoder
from sluice_package.contract import Contract
from sluice_package.schema import Column, ColumnType, Schema

from support.models.packages import TARGET, loans, seal_loans, write_model

REGION = "region"
COMMON = "a"
"""Known to every model. Smoke requests also use it, because the contract lists no regions."""
RARE = "rare"
"""Known to models that were trained with it."""
UNHEARD = "unheard"
"""Unknown to every model, so it always fails."""
CONTRACT = Contract(
    input=Schema(columns=(Column(name=REGION, type=ColumnType.STRING),)),
    target=TARGET,
    classes=("0", "1"),
)


def region_package(folder: Path, *, knows_rare: bool) -> Path:
    """A sealed package whose model raises on a region that it was not trained with."""
    frame = loans()
    regions = (COMMON, RARE) if knows_rare else (COMMON, "b")
    frame[REGION] = [regions[row % 2] for row in range(len(frame))]
    encoder = OneHotEncoder(handle_unknown="error")
    model = Pipeline([("encode", encoder), ("estimator", LogisticRegression())])
    write_model(folder, model.fit(frame[[REGION]], frame[TARGET]))
    seal_loans(folder, CONTRACT)
    return folder


def copy_of(package: Path, folder: Path) -> Path:
    """The same package in another place: another URI, thus another revision."""
    shutil.copytree(package, folder)
    return folder


def asking(region: str, rows: int = 1) -> dict[str, Any]:
    """The V2 request of one row, or of that many copies."""
    data = [region] * rows
    return {"inputs": [{"name": REGION, "shape": [rows], "datatype": "BYTES", "data": data}]}
