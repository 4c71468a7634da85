"""Check that imported models predict the same as their originals, from CSV and Parquet samples.

Each pipeline in `notebooks.py` is fitted on a table as its author loads it, and imported with that
table as the sample. The package then predicts the sample and new rows as a batch. The predictions
are compared with those of the fitted object, without the import's own comparison.

Usage: `python tools/bench/imported/equality.py [--pipeline NAME] [--quick]`; writes
build/bench/imported-equality.json.
"""

import argparse
import json
import sys
import warnings
from collections import Counter
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import cloudpickle  # type: ignore[import-untyped]
import numpy as np
import pandas as pd
from notebooks import ROWS, Notebook, draw_table, list_notebooks
from sklearn.base import is_classifier
from sluice_components.errors import ComponentError
from sluice_components.imported.request import ImportRequest
from sluice_components.imported.stage import import_model
from sluice_components.predict.job import BatchJob, Locations, ModelChoice
from sluice_components.predict.stage import predict
from sluice_components.project.source import Source
from sluice_package.errors import PackageError
from threadpoolctl import threadpool_limits

RESULT = Path(__file__).resolve().parents[3] / "build" / "bench" / "imported-equality.json"
FORMATS = ("csv", "parquet")
QUICK = ("none-category", "local-hours")
TOLERANCE = 1e-5


def main() -> int:
    """Print and save the results. Return 1 if a package differs from its original."""
    notebooks = list_notebooks()
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pipeline", action="append", choices=notebooks, help="only this pipeline")
    parser.add_argument("--quick", action="store_true", help="only two pipelines")
    given = parser.parse_args()
    print("| pipeline | sample | result | detail |\n" + "| --- " * 4 + "|")
    results = []
    for name in given.pipeline or (QUICK if given.quick else notebooks):
        with TemporaryDirectory() as scratch, threadpool_limits(1):
            expected = train(notebooks[name], Path(scratch))
            for form in FORMATS:
                result, detail = compare(notebooks[name], Path(scratch), form, expected)
                print(f"| {name} | {form} | {result} | {detail} |", flush=True)
                results.append(
                    {"pipeline": name, "sample": form, "result": result, "detail": detail}
                )
    counts = Counter(one["result"] for one in results)
    claim = (
        f"{counts['differing']} of {len(results)} imports differ from the original, at most 0 "
        f"({counts['equal']} equal, {counts['refused']} refused)"
    )
    claims = [{"claim": claim, "holds": not counts["differing"]}]
    RESULT.parent.mkdir(parents=True, exist_ok=True)
    figures = {"name": "imported-equality", "rows": results, "claims": claims}
    RESULT.write_text(json.dumps(figures, indent=2) + "\n")
    print(claim)
    return 1 if counts["differing"] else 0


def train(notebook: Notebook, folder: Path) -> Any:
    """Write the fitted model, the samples and the batches. Return the batch's predictions."""
    sample, new = (draw_table(seed)[notebook.columns.split()] for seed in (0, 1))
    loaded = {}
    for name, cells in {"sample": sample, "batch": pd.concat([sample, new])}.items():
        cells.assign(id=range(len(cells))).to_csv(folder / f"{name}.csv", index=False)
        rows = notebook.prepare(pd.read_csv(folder / f"{name}.csv", **notebook.read_options))
        rows.to_parquet(folder / f"{name}.parquet")
        loaded[name] = rows.drop(columns="id")
    target = np.random.default_rng(0).normal(size=ROWS)
    model = notebook.model
    with warnings.catch_warnings(action="ignore"):
        model.fit(loaded["sample"], target > 0 if is_classifier(model) else target)
        (folder / "model.pkl").write_bytes(cloudpickle.dumps(model))
        return model.predict(loaded["batch"])


def compare(notebook: Notebook, folder: Path, form: str, expected: Any) -> tuple[str, str]:
    """Return `equal`, `refused` or `differing`, and the engine or the cause."""
    request = ImportRequest(
        model=str(folder / "model.pkl"),
        data=Source(path=str(folder / f"sample.{form}")),
        features=tuple(notebook.columns.split()),
        personal=notebook.personal,
        fills=notebook.fills,
        is_saved_here=True,
    )
    try:
        made = import_model(request, folder / form)
    except ComponentError as error:
        return "refused", f"{error.code}: {str(error).removeprefix(f'{request.model}: ')}"
    job = BatchJob(
        model=ModelChoice(uri=str(folder / form)),
        source=Source(path=str(folder / f"batch.{form}")),
        target=str(folder / f"predictions-{form}.parquet"),
        keep=("id",),
    )
    try:
        predict(job, Locations())
    except (ComponentError, PackageError) as error:
        return "differing", f"the package cannot be served: {error}"
    found = pd.read_parquet(job.target)["prediction"].to_numpy(float, na_value=np.nan)
    if count := int((~np.isclose(found, expected, rtol=TOLERANCE, atol=TOLERANCE)).sum()):
        return "differing", f"{count} of {len(found)} rows"
    return "equal", made.compilation.engine


if __name__ == "__main__":
    sys.exit(main())
