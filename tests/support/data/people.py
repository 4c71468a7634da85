"""A project about people, with a join and a view that have subjects of their own."""

from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import yaml
from sluice_components.privacy.index import IndexHeader, SubjectIndex, digest_subjects
from sluice_components.privacy.keys import derive_index_key, fingerprint_key

KEY = "a-key-with-at-least-thirty-two-characters"
ERASED, KEPT = "person-0007", "person-0008"


def write_people(folder: Path, *, without: str = "", **sections: Any) -> Path:
    """Write 120 loans of 60 people, and return the project file.

    `ERASED` has two loans, one of them invalid, manages a branch and has made two visits.
    """
    folder.mkdir(exist_ok=True)
    people = [f"person-{number:04}" for number in range(60)]
    ages = [20 + number * 7 % 50 for number in range(120)]
    loans = {"person": people * 2, "branch": [number % 4 for number in range(120)], "age": ages}
    loans |= {"phone": range(4900000, 4900120), "repaid": [int(age > 40) for age in ages]}
    ages[7] = ages[20] = 500
    tables = {
        "loans": loans,
        "branches": {"branch": range(4), "manager": people[6:10], "staff": [3, 4, 5, 6]},
        "visits": {"branch": [0, 1, 2] * 40, "person": people * 2},
    }
    for name, columns in tables.items():
        table = pd.DataFrame(columns)
        table[~table.eq(without).any(axis=1)].to_csv(folder / f"{name}.csv", index=False)
    project = {
        "name": "loans",
        "source": {"path": "loans.csv"},
        "joins": [
            {
                "source": {"path": "branches.csv"},
                "on": ["branch"],
                "columns": ["staff"],
                "subject": "manager",
            }
        ],
        "views": [
            {
                "name": "visits",
                "source": {"path": "visits.csv"},
                "key": ["branch"],
                "aggregates": [{"name": "visits", "count": "*"}],
            }
        ],
        "schema": [
            {"name": "person", "type": "string", "personal": True},
            {"name": "phone", "type": "integer", "personal": True},
            {"name": "branch", "type": "integer"},
            {"name": "age", "type": "integer", "maximum": 120},
            {"name": "staff", "type": "integer", "nullable": True},
            {"name": "visits", "type": "integer", "nullable": True},
            {"name": "repaid", "type": "integer"},
        ],
        "subject": "person",
        "target": {"column": "repaid"},
        "features": {"numeric": ["age", "staff", "visits"]},
        "split": {"method": "grouped", "by": ["person"], "holdout": 0.3},
        "estimator": {"class": "sklearn.linear_model.LogisticRegression"},
    }
    file = folder / "sluice.yaml"
    file.write_text(yaml.safe_dump(project | sections, sort_keys=False))
    return file


def find_text(folder: Path, text: str) -> list[str]:
    """Return the files that contain a text, even in a compressed table."""
    found = []
    for file in filter(Path.is_file, folder.rglob("*")):
        content = file.read_bytes()
        table = pd.read_parquet(file).to_csv() if content.startswith(b"PAR1") else ""
        if text in content.decode("latin-1") + table:
            found.append(str(file.relative_to(folder)))
    return found


def build_index(*subjects: str, key: bytes = b"", is_integer: bool = False) -> SubjectIndex:
    """Return the subject index of a dataset with these people."""
    header = IndexHeader(
        dataset="sha256:0",
        sources=(),
        columns=("person",),
        is_integer=is_integer,
        key_fingerprint=fingerprint_key(key),
    )
    return SubjectIndex(header, np.unique(digest_subjects(subjects, derive_index_key(key))))
