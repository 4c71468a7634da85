"""Tables for the drift benchmarks, and their reference profiles."""

import subprocess
import sys
from typing import Final

import numpy as np
import pandas as pd
from results import ROOT
from sluice_package.contract import Contract
from sluice_package.profile import profile_frame
from sluice_package.reference import Reference
from sluice_package.schema import Column, ColumnType, Schema

FLIGHTS: Final = ROOT / "examples" / "flights"
SCHEDULE: Final = ["hour", "distance", "plane_year", "seats", "carrier", "origin", "dest"]
WEATHER: Final = ["temp", "humid", "wind_speed", "precip", "visib"]


def build_contract(inputs: pd.DataFrame) -> Contract:
    """Return a classifier contract with numeric and text columns."""
    numbers = inputs.select_dtypes("number").columns
    kinds = {
        name: ColumnType.FLOAT if name in numbers else ColumnType.STRING for name in inputs.columns
    }
    columns = tuple(Column(name=name, type=kind, nullable=True) for name, kind in kinds.items())
    return Contract(input=Schema(columns=columns), target="target", classes=("0", "1"))


def build_reference(inputs: pd.DataFrame) -> Reference:
    """Return a reference that covers only the inputs."""
    contract = build_contract(inputs)
    return Reference.from_profile(contract, profile_frame(inputs, contract.input))


def draw_wide(rng: np.random.Generator, rows: int) -> pd.DataFrame:
    """Draw 20 numeric columns, with `n0` standard normal, and 10 with 4 to 400 categories."""
    draws = (
        lambda: rng.normal(size=rows),
        lambda: rng.lognormal(size=rows),
        lambda: rng.normal(290, 8, rows),
        lambda: rng.integers(1950, 2014, rows),
    )
    frame = pd.DataFrame({f"n{k}": draws[k % len(draws)]() for k in range(20)}, copy=False)
    for k in range(10):
        names = pd.array([f"c{code}" for code in range(4 * (k + 1) ** 2)], dtype="str")
        frame[f"t{k}"] = names[rng.integers(0, len(names), rows)]
    return frame


def read_flights(*further: str) -> pd.DataFrame:
    """Return arrived flights with plane and weather data, by `time`. `target` marks late ones."""
    raw = FLIGHTS / "raw"
    if not (raw / "flights.csv").exists():
        subprocess.run([sys.executable, str(FLIGHTS / "prepare.py")], check=True)
    planes = pd.read_csv(raw / "planes.csv", usecols=["tailnum", "year", "seats"])
    weather = pd.read_csv(raw / "weather.csv", usecols=["origin", "time_hour", *WEATHER])
    flights = (
        pd.read_csv(raw / "flights.csv")
        .dropna(subset="arr_delay")
        .merge(planes.rename(columns={"year": "plane_year"}), on="tailnum", how="left")
        .merge(weather, on=["origin", "time_hour"], how="left")
    )
    flights["time"] = pd.to_datetime(flights["time_hour"], utc=True).dt.tz_localize(None)
    flights["target"] = (flights["arr_delay"] > 15).astype(int)
    ordered = flights.sort_values("time", kind="stable", ignore_index=True)
    return ordered[["time", "target", *SCHEDULE, *WEATHER, *further]]
