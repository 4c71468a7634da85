"""One dataset's folder, in which models are made with the README's commands and no edits."""

import os
import subprocess
import threading
from dataclasses import dataclass, field
from pathlib import Path

import candidates
import cloudpickle  # type: ignore[import-untyped]
import pandas as pd
from datasets import Dataset, Parts


class CommandError(Exception):
    """A `sluice` command failed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Project:
    """The workspace of one dataset."""

    program: Path
    folder: Path
    dataset: Dataset
    parts: Parts
    lock: threading.Lock = field(default_factory=threading.Lock)
    """Models are trained one at a time."""

    @property
    def policy(self) -> Path:
        """The file that `sluice rollout init` writes."""
        return self.folder / f"{self.dataset.name}.yaml"

    def run(self, *arguments: str | Path) -> str:
        """Run `sluice` in the folder, and return its output."""
        done = subprocess.run(
            [self.program, *arguments],
            cwd=self.folder,
            env=os.environ | {"OMP_NUM_THREADS": "1"},
            capture_output=True,
            text=True,
            check=False,
        )
        if done.returncode:
            raise CommandError(f"sluice {arguments[0]}: {done.stderr or done.stdout}".strip())
        return done.stdout

    def prepare(self) -> None:
        """Train the stable model and write the policy, unless that is done."""
        with self.lock:
            if not self.policy.exists():
                self.folder.mkdir(parents=True, exist_ok=True)
                self.parts.live.to_csv(self.folder / "live.csv", index=False)
                self._train(self.dataset.name, self.parts.training)
                self.run("rollout", "init", self.dataset.name)

    def make_candidate(self, candidate: candidates.Candidate, switch: Path) -> str:
        """Register the candidate under a name of its own, and return that name.

        With its own name it has no champion to be compared with, so it reaches the rollout.
        """
        name = f"{self.dataset.name}-{candidate.kind}"
        rows = candidate.change(self.dataset, self.parts)
        with self.lock:
            if not candidate.is_imported:
                self._train(name, rows)
                return name
            cloudpickle.register_pickle_by_value(candidates)
            model = candidates.fit_model(candidate, rows, switch)
            (self.folder / f"{name}.pkl").write_bytes(cloudpickle.dumps(model))
            sample = ("--data", f"{self.dataset.name}.csv", "--target", self.dataset.target)
            self.run("package", "--from", f"{name}.pkl", *sample, "--register", name)
        return name

    def measure_loss(self, name: str) -> float | None:
        """Return a model's error rate or mean absolute error on the live rows, without the gates.

        Rows that it rejects count as errors of a classifier. None if it cannot read the table.
        """
        output = self.folder / f"{name}-predicted.csv"
        try:
            with self.lock:
                if not output.exists():
                    self.run("predict", f"models:/{name}/1", "live.csv", "-o", output)
        except CommandError:
            return None
        rows = pd.read_csv(output)
        truth, predicted = rows[self.dataset.target], rows["prediction"]
        losses = (truth - predicted).abs() if self.dataset.is_regression else truth != predicted
        return float(losses.mean())

    def _train(self, name: str, rows: pd.DataFrame) -> None:
        rows.to_csv(self.folder / f"{name}.csv", index=False)
        file = ("-f", f"sluice-{name}.yaml")
        self.run("init", name, "--from", f"{name}.csv", "--target", self.dataset.target, *file)
        self.run("train", *file)
