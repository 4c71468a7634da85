"""A client that sends live rows to a deployment, and submits their labels when they are due."""

import time
from dataclasses import dataclass, field

import numpy as np
import pandas as pd
import sluice
from record import CONSOLE
from served_scenarios import Scenario
from sluice_client import Predictor


@dataclass(kw_only=True)
class Traffic:
    """Draws live rows with replacement."""

    scenario: Scenario
    live: pd.DataFrame
    client: sluice.Client
    predictor: Predictor
    rng: np.random.Generator
    label_errors: set[str] = field(default_factory=set)
    """Why labels were rejected. Training drops the rarest classes, so the ledger lacks them."""
    _waiting: list[pd.DataFrame] = field(default_factory=list)

    def __post_init__(self) -> None:
        # Training reads a column of `yes` and `no` as Boolean, but the server rejects such text.
        flags = [name for name, kind in self.predictor.metadata().inputs.items() if kind == "BOOL"]
        self.live = self.live.assign(**{name: self.live[name] == "yes" for name in flags})

    @property
    def has_waiting_labels(self) -> bool:
        """Whether some labels are not due yet."""
        return any(len(one) for one in self._waiting)

    def send(self, requests: int, batch: int) -> pd.DataFrame:
        """Send requests. Return each row's `position` in the live rows, and its label's `delay`."""
        positions = self.rng.integers(len(self.live), size=requests * batch)
        rows = self.live.iloc[positions]
        records, labels = rows.drop(columns="y").to_dict("records"), rows["y"].to_numpy()
        results = [
            result
            for start in range(0, len(records), batch)
            for result in self.predictor.predict_many(records[start : start + batch])
        ]
        served = np.array([one.prediction for one in results])
        delays = self.scenario.draw_delays(labels, served, self.rng)
        sent = pd.DataFrame(
            {
                "request_id": [one.request_id for one in results],
                "row": [one.row for one in results],
                "label": labels,
                "position": positions,
                "delay": delays,
                "due": time.monotonic() + delays,
            }
        )
        if self.scenario.pattern == "provisional" and len(first := sent[delays > 0]):
            self.client.label(first["request_id"], self.scenario.usual, row=first["row"])
        self._waiting.append(sent[np.isfinite(delays)])
        return sent[["position", "delay"]]

    def submit_labels(self) -> None:
        """Submit the labels that are due."""
        if not self._waiting:
            return
        waiting = pd.concat(self._waiting, ignore_index=True)
        is_due = waiting["due"] <= time.monotonic()
        due, self._waiting = waiting[is_due], [waiting[~is_due]]
        if due.empty:
            return
        corrects = self.scenario.pattern == "provisional"
        try:
            self.client.label(due["request_id"], due["label"], row=due["row"], correct=corrects)
        except sluice.InvalidInputError as error:  # the other labels are stored
            if not self.label_errors:
                CONSOLE.print(f"{self.scenario.name}: {error}", markup=False, soft_wrap=True)
            self.label_errors.add(error.code)
