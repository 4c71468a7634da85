"""Do backtests find the training rows in reformatted tables, and keep the new rows?

Each public table trains its drafted project. A backtest then reads 5,000 new rows together with
0, 250 or 2,000 training rows, shuffled and in up to four forms. A training row leaks if it is
counted in a backtest that could return Safe. Only the new rows have labels, which reveals leaks.
"""

import argparse
import json
import sys
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import pandas as pd
import sluice
from datasets import DEMAND, DIAMONDS, INSURANCE, SCRATCH, WAGES, Dataset, read_parts
from sluice_components.backtest.scoring import BacktestJob, score_table
from sluice_components.project.source import Source
from sluice_package.package import ModelPackage

NEW_ROWS: Final = 5000
Form = Callable[[pd.DataFrame], pd.DataFrame]
FORMS: Final[dict[str, Form]] = {
    "unchanged": lambda rows: rows,
    "float32": lambda rows: rows.astype(dict.fromkeys(rows.select_dtypes(float), "float32")),
    "1 decimal": lambda rows: rows.round(1),
    "other zone": lambda rows: rows.assign(time=pd.to_datetime(rows.time) + timedelta(hours=9)),
}


def main() -> int:
    """Run all cases, and return 1 if a training row leaks."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="only one table")
    datasets = (INSURANCE, DIAMONDS, WAGES, DEMAND)[: 1 if parser.parse_args().quick else None]
    with TemporaryDirectory() as folder:
        rows = [row for one in datasets for row in run_cases(one, Path(folder, one.name))]
    print(pd.DataFrame(rows).to_string(index=False))
    leaks = sum(row["leaked"] > 0 for row in rows)
    claim = f"no training row supports a verdict: some do in {leaks} of {len(rows)} cases"
    print(f"{'FAILS' if leaks else 'holds'}: {claim}")
    name = "gauntlet-backtest-overlap"
    record = {"name": name, "rows": rows, "claims": [{"claim": claim, "holds": not leaks}]}
    SCRATCH.with_name(f"{name}.json").write_text(json.dumps(record, indent=2) + "\n")
    return int(leaks > 0)


def train(rows: pd.DataFrame, target: str, folder: Path) -> ModelPackage:
    """Train the drafted project in an empty workspace, without its acceptance rules."""
    sluice.train(rows, target=target, config={"acceptance": []}, workspace=folder)
    return ModelPackage.open(next(folder.rglob("MLmodel")).parent)


def run_cases(dataset: Dataset, folder: Path) -> Iterator[dict[str, Any]]:
    """Yield the result for each form and number of training rows."""
    parts = read_parts(dataset, seed=1)
    model = train(parts.training, dataset.target, folder)
    job = BacktestJob(stable=model, candidate=model, now=datetime.now(UTC), base=str(folder))
    for form, count in product(list(FORMS)[: 4 if dataset.has_time else 3], (0, 250, 2000)):
        seen = parts.training.tail(count).drop(columns=dataset.target)
        rows = pd.concat([seen, parts.later[:NEW_ROWS]]).sample(frac=1, random_state=1)
        FORMS[form](rows).to_parquet(folder / "table.parquet", index=False)
        found = score_table(job, Source(path="table.parquet"))
        counted = sum(pd.isna(label) or label == "" for label in found.labels.tolist())
        yield {
            "table": dataset.name,
            "form": form,
            "training rows": count,
            "new rows kept": len(found.labels) - counted,
            "can be Safe": not found.against_safe,
            "leaked": 0 if found.against_safe else counted,
        }


if __name__ == "__main__":
    sys.exit(main())
