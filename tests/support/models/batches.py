"""Batches of loans, scored by a small real model."""

from pathlib import Path
from typing import Any

import pandas as pd
from sluice_components.predict.job import BatchJob, Locations
from sluice_components.predict.stage import predict
from sluice_package.contract import Contract
from sluice_package.profile import profile_frame
from sluice_package.seal import seal

from support.models.packages import LOAN_CONTRACT, loan_model, loans, write_model

HEADER = "id,amount,age,region,member\n"
TWO_LOANS = f"{HEADER}007,9000.5,20,north,true\n008,,80,south,no\n"


def seal_project(
    folder: Path, model: Any = None, contract: Contract = LOAN_CONTRACT, **sections: Any
) -> str:
    """The package `model` in the folder, whose lineage has these sections of a project."""
    write_model(folder / "model", loan_model() if model is None else model)
    return seal(
        folder / "model",
        contract=contract,
        profile=profile_frame(loans().assign(since=pd.Timestamp(0)), contract.profiled),
        lineage={"parameters": {"values": sections}},
        metrics={},
        card="# Loans\n",
    )


def build_job(
    folder: Path, read: str = "in.csv", write: str = "out.parquet", **changes: Any
) -> BatchJob:
    """A job on the files of a folder. The package is created if it is missing."""
    if not (folder / "model").exists():
        seal_project(folder)
    source, target = (name if "://" in name else str(folder / name) for name in (read, write))
    model = {"uri": str(folder / "model"), **changes.pop("model", {})}
    stated = {"path": source, **changes.pop("source", {})}
    return BatchJob.model_validate({"model": model, "source": stated, "target": target, **changes})


def run_batch(folder: Path, *names: str, ledger: str = "", **changes: Any):
    """Build the job and run it."""
    return predict(build_job(folder, *names, **changes), Locations(base=str(folder), ledger=ledger))


def answer(folder: Path, text: str, **changes: Any) -> pd.DataFrame:
    """The batch output for the text of an input file."""
    (folder / "in.csv").write_text(text, encoding="utf-8")
    run_batch(folder, **changes)
    return pd.read_parquet(folder / "out.parquet")
