"""Makes the models with the README's commands, and measures their losses on the live rows."""

import argparse
import fcntl
import hashlib
import shutil
import sys
import threading
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import cloudpickle  # type: ignore[import-untyped]
import faults
import pandas as pd
from candidates import Candidate
from datasets import (
    DEMAND,
    DIAMONDS,
    INSURANCE,
    SCRATCH,
    WAGES,
    Dataset,
    Parts,
    read_parts,
    shift_level,
)
from program import FORK_SERVERS, CommandError, Program
from sklearn.compose import make_column_selector, make_column_transformer
from sklearn.ensemble import HistGradientBoostingClassifier
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options that select a workspace."""
    parser.add_argument("--seed", type=int, default=1, help="decides how the rows are split")
    parser.add_argument(
        "--sluice",
        type=Path,
        default=Path(sys.executable).with_name("sluice"),
        help="the program to test, such as that of an earlier release",
    )
    parser.add_argument(
        "--resume",
        action="store_true",
        help="keep the models and results of the last run with this program and seed",
    )


class Workspace:
    """The models of one program and seed: a project folder for each, and one registry."""

    def __init__(self, options: argparse.Namespace, name: str = "models") -> None:
        """Lock the folder for this process, and empty it unless the run is resumed."""
        path = options.sluice.absolute()
        key = hashlib.sha256(bytes(path)).hexdigest()[:8]
        self.folder = SCRATCH / f"{name}-{key}-{options.seed}"
        self.registry = self.folder / "registry"
        SCRATCH.mkdir(parents=True, exist_ok=True)
        self._lock = self.folder.with_suffix(".lock").open("w")
        try:
            fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            sys.exit(f"Another run is using {self.folder}. Wait for it, or pass another --seed.")
        if not options.resume:
            shutil.rmtree(self.folder, ignore_errors=True)
        self.folder.mkdir(exist_ok=True)
        self.program = Program(path)
        self._registering = threading.Lock()
        """A workspace allows one training run at a time."""
        datasets = (INSURANCE, DIAMONDS, WAGES, DEMAND)
        self.parts = {one: read_parts(one, options.seed) for one in datasets}

    def get_parts(self, candidate: Candidate) -> Parts:
        """Return the rows that a candidate learns from and is judged on."""
        parts = self.parts[candidate.dataset]
        return shift_level(candidate.dataset, parts) if candidate.has_level_shift else parts

    def get_policy(self, dataset: Dataset) -> Path:
        """Return the file that `sluice rollout init` wrote for the stable model."""
        return self.folder / dataset.name / f"{dataset.name}.yaml"

    def get_switch(self, candidate: Candidate) -> Path:
        """Return the file that switches the candidate's runtime fault on."""
        return self.folder / candidate.name / "fault"

    def prepare(self, candidates: Sequence[Candidate], *, predict: bool = True) -> None:
        """Register the missing models, and let them predict the live rows."""

        def make_stable(dataset: Dataset) -> None:
            self._make_stable(dataset)
            if predict:
                self._predict_live_rows(dataset.name, dataset)

        def make_candidate(candidate: Candidate) -> None:
            self._make_candidate(candidate)
            if predict and not self.read_refusal(candidate):
                self._predict_live_rows(candidate.name, candidate.dataset)

        with ThreadPoolExecutor(FORK_SERVERS) as pool:
            list(pool.map(make_stable, dict.fromkeys(one.dataset for one in candidates)))
            list(pool.map(make_candidate, candidates))

    def read_refusal(self, candidate: Candidate) -> str:
        """Return why `sluice train` refused to register a candidate, or "" if it did not."""
        return (self.folder / candidate.name / "registered").read_text()

    def read_losses(self, candidate: Candidate) -> pd.DataFrame:
        """Return the losses of `stable` and `candidate` on each live row; NaN for a rejected row.

        A loss is an absolute error, or 1 for a wrong class. The column `segment` has the slice.
        """
        data, live = candidate.dataset, self.get_parts(candidate).live.reset_index(drop=True)
        losses = pd.DataFrame(
            {"segment": live[data.slice_column] if data.slice_column else ""}, live.index
        )
        for role, name in (("stable", data.name), ("candidate", candidate.name)):
            predicted = pd.read_csv(self.folder / name / "predicted.csv")["prediction"]
            predicted, truth = predicted.reindex(live.index), live[data.target]
            loss = (truth - predicted).abs() if data.is_regression else truth != predicted
            losses[role] = loss.astype(float).mask(predicted.isna())
        return losses

    def run(self, name: str, *arguments: str | Path) -> str:
        """Run a command in the project folder of a model, with the shared registry."""
        return self.program.run(self.folder / name, *arguments, "--workspace", self.registry)

    def draft(self, name: str, dataset: Dataset, rows: pd.DataFrame) -> None:
        """Write a training table and its project. The only edit names the dataset's slice."""
        folder = self._clear(name)
        rows.to_csv(folder / "rows.csv", index=False)
        self.program.run(folder, "init", name, "--from", "rows.csv", "--target", dataset.target)
        if dataset.slice_column:
            with (folder / "sluice.yaml").open("a") as project:
                project.write(f"\nslices: [{dataset.slice_column}]\n")

    def _register(self, name: str, *arguments: str | Path) -> None:
        with self._registering:
            self.run(name, *arguments)

    def _make_stable(self, dataset: Dataset) -> None:
        if not self.get_policy(dataset).exists():
            self.draft(dataset.name, dataset, self.parts[dataset].training)
            self._register(dataset.name, "train")
            self.run(dataset.name, "rollout", "init", dataset.name)
            policy = self.get_policy(dataset)  # the live rows of many days are sent within minutes
            policy.write_text(policy.read_text().replace(", minDays: 7", ""))

    def _make_candidate(self, candidate: Candidate) -> None:
        """Under its own name, a candidate has no champion to lose against before its rollout."""
        name, data = candidate.name, candidate.dataset
        done = self.folder / name / "registered"
        if done.exists():
            return
        rows = candidate.change(data, self.get_parts(candidate))
        if candidate.is_imported:
            (self._clear(name) / "model.pkl").write_bytes(self._fit_model(candidate, rows))
            sample = ("--data", self.folder / data.name / "rows.csv", "--target", data.target)
            model = ("--from", "model.pkl", "--allow-unverified")  # this environment has saved it
            self._register(name, "package", *model, *sample, "--register", name)
        else:
            self.draft(name, data, rows)
            try:
                self._register(name, "train")
            except CommandError as error:
                if "not registered" not in str(error):
                    raise
                done.write_text(str(error).partition(" (report:")[0])
        done.touch()

    def _fit_model(self, candidate: Candidate, rows: pd.DataFrame) -> bytes:
        if candidate.fault:
            cloudpickle.register_pickle_by_value(faults)
            model = faults.FaultyInsuranceModel(candidate.fault, self.get_switch(candidate))
        else:
            texts = make_column_selector(dtype_exclude="number")
            one_hot = OneHotEncoder(handle_unknown="ignore", sparse_output=False)
            model = make_pipeline(
                make_column_transformer((one_hot, texts), remainder="passthrough"),
                HistGradientBoostingClassifier(max_iter=30, random_state=0),
            )
        target = candidate.dataset.target
        return bytes(cloudpickle.dumps(model.fit(rows.drop(columns=target), rows[target])))

    def _predict_live_rows(self, name: str, dataset: Dataset) -> None:
        folder = self.folder / name
        if (folder / "predicted.csv").exists():
            return
        self.parts[dataset].live.to_csv(folder / "live.csv", index=False)
        try:
            self.run(name, "predict", f"models:/{name}/1", "live.csv", "-o", "predicted.csv")
        except CommandError as error:  # expected of a model that needs another input
            print(f"{name}: {error}", flush=True)
            if not (folder / "predicted.csv").exists():
                (folder / "predicted.csv").write_text("prediction\n")

    def _clear(self, name: str) -> Path:
        shutil.rmtree(self.folder / name, ignore_errors=True)
        (self.folder / name).mkdir()
        return self.folder / name
