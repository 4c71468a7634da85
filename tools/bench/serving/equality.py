"""Check that compiled models predict the same as their originals, for each model and test set.

Each model is trained as in `sluice train`. It is compiled with half of the remaining rows as its
hold-out set, and compared on the other half, which the compiler has not seen. Times are CPU times
on one thread. Public datasets (docs/internals/public-tables.md) use the project that `sluice init
--from` drafts. The model named `project` is that project's estimator.

Usage: `python tools/bench/serving/equality.py [FOLDER] [--model NAME] [--quick]`; writes
build/bench/equality.json.
"""

import argparse
import json
import subprocess
import sys
import time
import timeit
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np
import pandas as pd
import yaml
from sluice_components.compile import compile_model
from sluice_components.compile.stage import find_differences, read_columns
from sluice_components.dataset import read_frame
from sluice_components.ingest.stage import ingest_plain
from sluice_components.package.stage import build_contract
from sluice_components.project.config import Project
from sluice_components.project.estimator import Estimator
from sluice_components.project.load import load_project
from sluice_components.project.target import Task
from sluice_components.split.stage import split_plain
from sluice_components.train.stage import train
from sluice_components.validate.stage import validate_plain
from sluice_package.layout import ONNX_MODEL
from sluice_package.portable.session import TOLERANCE, CompiledModel, open_session
from sluice_pipelines.arguments import build_arguments
from threadpoolctl import threadpool_limits

ROOT = Path(__file__).resolve().parents[3]
FLIGHTS = ROOT / "examples" / "flights"
RESULT = ROOT / "build" / "bench" / "equality.json"
TRAINING_ROWS = 5000
TIMED_ROWS = 10_000
MODELS: dict[str, tuple[str, str, dict[str, Any]]] = {
    "linear": ("sklearn.linear_model.LogisticRegression", "sklearn.linear_model.Ridge", {}),
    "forest": (
        "sklearn.ensemble.RandomForestClassifier",
        "sklearn.ensemble.RandomForestRegressor",
        {},
    ),
    "boosted": (
        "sklearn.ensemble.HistGradientBoostingClassifier",
        "sklearn.ensemble.HistGradientBoostingRegressor",
        {},
    ),
    "lightgbm": ("lightgbm.LGBMClassifier", "lightgbm.LGBMRegressor", {"n_jobs": 1, "verbose": -1}),
    "xgboost": ("xgboost.XGBClassifier", "xgboost.XGBRegressor", {"n_jobs": 1}),
}
HEADER = (
    "| test set | model | rows | that differ | greatest difference | compile s | load ms"
    " | 1 row ms | 10,000 rows ms | original's ms |\n" + "| --- " * 10 + "|"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Figures:
    """The results of one model on one test set."""

    rows: int
    different_rows: int
    greatest_difference: float
    compile_seconds: float
    load_ms: float
    row_ms: float
    batch_ms: float
    original_batch_ms: float


def main() -> int:
    """Print and save the results. Return 1 if a claim does not hold."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", nargs="?", type=Path, help="folder with public datasets")
    parser.add_argument(
        "--model", action="append", choices=["project", *MODELS], help="only this model"
    )
    parser.add_argument("--quick", action="store_true", help="one small synthetic table")
    given = parser.parse_args()
    print(HEADER)
    results = []
    with TemporaryDirectory() as scratch, threadpool_limits(1):
        for project, base in list_projects(Path(scratch), given.folder, quick=given.quick):
            rows = read_rows(project, base, Path(scratch))
            for name in given.model or ["project", *MODELS]:
                found = measure(project, choose_estimator(project, name), rows, Path(scratch))
                print(f"| {project.name} | {name} | {format_figures(found)} |", flush=True)
                facts = {"reason": found} if isinstance(found, str) else asdict(found)
                results.append({"table": project.name, "model": name, **facts})
    claims = build_claims(results)
    RESULT.parent.mkdir(parents=True, exist_ok=True)
    figures = {"name": "equality", "rows": results, "claims": claims}
    RESULT.write_text(json.dumps(figures, indent=2) + "\n")
    print(json.dumps(claims, indent=2))
    return 0 if all(claim["holds"] for claim in claims) else 1


def list_projects(
    scratch: Path, public: Path | None, *, quick: bool
) -> Iterator[tuple[Project, Path]]:
    """Return each project, with the folder that its paths are relative to."""
    for target in ("classes",) if quick else ("classes", "number"):
        file = scratch / f"{target}.parquet"
        draw_table(1500 if quick else 45_000, target).to_parquet(file)
        yield draft_project(scratch / f"drawn-{target}", file, target)
    if not quick:
        if not (FLIGHTS / "raw" / "flights.csv").exists():
            subprocess.run([sys.executable, str(FLIGHTS / "prepare.py")], check=True)
        yield load_project(FLIGHTS / "sluice.yaml"), FLIGHTS
    if public is not None:
        listed = (ROOT / "tools" / "bench" / "pipeline" / "public_files.yaml").read_text(
            encoding="utf-8"
        )
        for name, table in yaml.safe_load(listed).items():
            file = public.resolve() / table["file"]
            yield draft_project(scratch / name, file, table["target"], table.get("source", ()))


def draw_table(rows: int, target: str) -> pd.DataFrame:
    """Draw rounded numbers (many on split points), missing values, rare categories and dates."""
    random = np.random.default_rng(0)
    frame = pd.DataFrame(random.normal(size=(rows, 4)).round(2), columns=list("abcd"))
    frame["kind"] = [f"kind {number}" for number in random.geometric(0.3, rows)]
    frame["day"] = pd.Timestamp("2020") + pd.to_timedelta(random.integers(0, 1500, rows), "D")
    score = frame["a"] + frame["b"] * frame["c"] + (frame["kind"] == "kind 2")
    score += frame["day"].dt.month / 6 + random.normal(size=rows)
    frame[target] = score if target == "number" else np.digitize(score, [0.5, 2])
    return frame.assign(a=frame["a"].mask(random.random(rows) < 1 / 10))


def draft_project(
    folder: Path, file: Path, target: str, source: Sequence[str] = ()
) -> tuple[Project, Path]:
    """Return the project that `sluice init --from` writes into a new folder."""
    folder.mkdir()
    command = [str(Path(sys.executable).with_name("sluice")), "init", folder.name]
    command += ["--from", str(file), "--target", target, *(f"--source={key}" for key in source)]
    done = subprocess.run(command, cwd=folder, check=False, capture_output=True, text=True)
    if done.returncode:
        sys.exit(f"{folder.name}: {done.stderr}")
    return load_project(folder / "sluice.yaml"), folder


def read_rows(project: Project, base: Path, scratch: Path) -> pd.DataFrame:
    """Return all valid rows with their target, shuffled."""
    names = ("raw", "clean", "quarantine", "checked", "train", "holdout")
    raw, clean, quarantine, checked, *sides = (str(scratch / name) for name in names)
    arguments = build_arguments(project)
    ingest_plain(base=str(base), raw=raw, **arguments.ingest)
    validate_plain(raw, clean=clean, quarantine=quarantine, page=checked, **arguments.validate)
    split_plain(clean, arguments.plan, *sides)
    return pd.concat(map(read_frame, sides), ignore_index=True).sample(frac=1, random_state=0)


def choose_estimator(project: Project, name: str) -> Estimator:
    """Return one of `MODELS` for the project's task, or the project's own estimator."""
    if name == "project":
        return project.estimator
    classifier, regressor, parameters = MODELS[name]
    kind = regressor if project.task is Task.REGRESSION else classifier
    return Estimator.model_validate({"class": kind, "parameters": parameters})


def measure(
    project: Project, estimator: Estimator, rows: pd.DataFrame, folder: Path
) -> Figures | str:
    """Return the results, or the reason why the model is not compiled."""
    count, target = min(TRAINING_ROWS, len(rows) // 2), project.target.name
    model = train(
        rows[:count], features=project.features, target=target, estimator=estimator, seed=0
    ).model
    contract = build_contract(project, model)
    started = time.process_time()
    compilation = compile_model(model, contract, rows[count::2], folder)
    seconds = time.process_time() - started
    if compilation.reason is not None:
        return compilation.reason
    content = (folder / ONNX_MODEL).read_bytes()
    compiled = CompiledModel(content, compilation.model_dump())
    columns = read_columns(rows[count + 1 :: 2], contract)
    differences = find_differences(model, columns, compiled.run(columns), compilation.scale)
    row, batch = ({n: np.resize(v, size) for n, v in columns.items()} for size in (1, TIMED_ROWS))
    original = getattr(model, "predict_proba", model.predict)
    return Figures(
        rows=len(differences),
        different_rows=int((differences > TOLERANCE).sum()),
        greatest_difference=float(differences[np.isfinite(differences)].max()),
        compile_seconds=seconds,
        load_ms=time_call(lambda: open_session(content), 1),
        row_ms=time_call(lambda: compiled.predict(row), 20),
        batch_ms=time_call(lambda: compiled.run(batch), 2),
        original_batch_ms=time_call(lambda: original(pd.DataFrame(batch, copy=False)), 2),
    )


def time_call(call: Callable[[], object], repeat: int) -> float:
    """Return the fastest of several calls, in milliseconds."""
    return 1000 * min(timeit.repeat(call, timer=time.process_time, number=1, repeat=repeat))


def format_figures(found: Figures | str) -> str:
    """Format the cells that follow the names in a table row."""
    if isinstance(found, str):
        return f"not compiled: {found}"
    return (
        f"{found.rows:,} | {found.different_rows} | {found.greatest_difference:.1g}"
        f" | {found.compile_seconds:.1f} | {found.load_ms:.0f} | {found.row_ms:.2f}"
        f" | {found.batch_ms:.0f} | {found.original_batch_ms:.0f}"
    )


def build_claims(results: Sequence[dict[str, Any]]) -> list[dict[str, str | bool]]:
    """Check that every model compiles and that no row differs."""
    compiled = [one for one in results if "reason" not in one]
    rows, different = (sum(one[key] for one in compiled) for key in ("rows", "different_rows"))
    greatest = max((one["greatest_difference"] for one in compiled), default=0)
    return [
        {
            "claim": f"{len(compiled)} of {len(results)} models compile to ONNX",
            "holds": len(compiled) == len(results),
        },
        {
            "claim": f"{different} of {rows:,} predictions on unseen rows differ from the"
            f" original's; largest difference {greatest:.1g}, at most {TOLERANCE:g}",
            "holds": rows > 0 and different == 0,
        },
    ]


if __name__ == "__main__":
    sys.exit(main())
