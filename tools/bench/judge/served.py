"""A bad and a good candidate for each problem and pattern of labels, through real servers.

The script uses the Python API in local mode, with the drafted models and policies. All selected
scenarios run at the same time. A day of label delay lasts a second, and the shadow's requests have
several rows. The canary steps take their drafted four minutes.
"""

import shutil
import sys
import time
from argparse import ArgumentParser, Namespace
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from threading import Event
from typing import Any

import pandas as pd
import sluice
import yaml
from matrix_models import SCRATCH
from record import CONSOLE, FOLDER, Claim, Options, Report, show
from served_figures import (
    BAD,
    GOOD,
    Figures,
    classify_candidate,
    compute_figures,
    compute_gate_figures,
    parse_figures,
)
from served_scenarios import LATE_SECONDS, SCENARIOS, Scenario
from served_traffic import Traffic
from sluice_client import Predictor
from sluice_package.objective import read_objective

PROMOTED, ROLLED_BACK, PAUSED, OPEN = "promoted", "rolled back", "paused", "no verdict"
REQUESTS_PER_SECOND = 12
PAUSE_SECONDS = 2 * LATE_SECONDS
"""How long a pause may last before it counts as the result. Late labels can still end it."""
SELECTIVE_SECONDS = 60
"""How long a shadow runs if its labels allow no verdict."""
FIGURE_TOLERANCE = 0.02
"""How far a figure of the status may differ from scikit-learn's, as a share of the larger value."""


@dataclass(kw_only=True)
class Deployment:
    """The models of one scenario, and their predictions for its live rows."""

    scenario: Scenario
    live: pd.DataFrame
    margin: float = 0.0
    """The margin of the drafted gate `quality`."""
    error_cap: float | None = None
    """The distance at which gates limit an outlying amount."""
    models: dict[str, sluice.ModelVersion] = field(default_factory=dict)
    outputs: dict[str, pd.DataFrame] = field(default_factory=dict)

    def train(self, client: sluice.Client, role: str, rows: pd.DataFrame) -> None:
        """Train a model from an unedited draft. Drop the live rows that it rejects."""
        name, objective = self.scenario.name, self.scenario.problem.objective
        run = client.train(rows, target="y", name=name, objective=objective)
        assert run.model is not None
        model, inputs = client.load_model(run.model), self.live.drop(columns="y")
        found = model.predict(inputs, errors="report", probabilities=self.scenario.goal == "score")
        self.live = self.live[found["prediction"].notna()]
        found = found.loc[self.live.index].rename(columns={"probability_1": "score"})
        if role == "stable":
            package = model._loaded.package  # noqa: SLF001 - the API does not expose the package
            self.error_cap = read_objective(package).error_cap
        self.models[role] = run.model
        self.outputs[role] = found.astype({"prediction": self.live["y"].dtype})

    def select_outputs(self, role: str, rows: pd.DataFrame) -> tuple[pd.DataFrame, pd.DataFrame]:
        """Return the outputs of a candidate and of stable for some of the live rows."""
        return self.outputs[role].loc[rows.index], self.outputs["stable"].loc[rows.index]


def prepare(client: sluice.Client, scenario: Scenario, given: Namespace) -> Deployment:
    """Train the three models, and serve the first with its drafted policy."""
    parts, live = scenario.split(given.seed)
    deployment = Deployment(scenario=scenario, live=live)
    deployment.train(client, "stable", parts["stable"])
    path = given.folder / f"{scenario.name}.yaml"
    manifest = yaml.safe_load(
        client.write_deployment(scenario.name, path, **scenario.label_options).read_text()
    )
    gates = {one["name"]: one for one in manifest["spec"]["gates"]}
    deployment.margin = float(gates["quality"]["margin"])
    if given.latency:
        gates["latency"]["threshold"] = given.latency
    # Without a champion, no comparison on the hold-out stops this candidate before its rollout.
    deployment.train(client, BAD, parts[BAD])
    (rollout,) = client.apply(manifest)
    rollout.wait()
    deployment.train(client, GOOD, parts[GOOD])
    CONSOLE.print(f"{scenario.name}: trained three models")
    return deployment


@dataclass(kw_only=True)
class Trial:
    """The rollout of one candidate. No person takes part."""

    deployment: Deployment
    traffic: Traffic
    role: str
    limit: float
    stop: Event
    _shadowed: list[pd.DataFrame] = field(default_factory=list)
    _since: dict[str, float] = field(default_factory=dict)
    """When each phase was first seen."""

    def run(self) -> dict[str, Any]:
        """Send traffic until the rollout has a result, and return a row of the table."""
        scenario, started = self.deployment.scenario, time.monotonic()
        rollout = self.traffic.client.deploy(self.deployment.models[self.role])
        status = rollout.status()
        while not (outcome := self._find_outcome(status, time.monotonic() - started)):
            next_second = time.monotonic() + 1
            self._send(status)
            if self.stop.wait(max(0, next_second - time.monotonic())):
                raise KeyboardInterrupt
            status = rollout.status()
        seconds = round(time.monotonic() - started)
        while outcome == PROMOTED and self.traffic.has_waiting_labels and not self.stop.wait(1):
            self.traffic.submit_labels()
        live = self.deployment.live
        outputs = self.deployment.select_outputs(self.role, live)
        figures = compute_figures(scenario.goal, live["y"].to_numpy(), *outputs)
        return {
            "problem": scenario.problem_name,
            "labels": scenario.pattern,
            "allows_verdict": scenario.allows_verdict,
            "candidate": self.role,
            "truth": classify_candidate(figures, self.deployment.margin),
            "true_figures": figures,
            "outcome": outcome,
            "seconds": seconds,
            "peak_weight": status.details["peakWeight"],
            "message": status.message,
            "gates": status.details["gates"],
            "label_errors": sorted(self.traffic.label_errors),
            "overturned": rollout.status().overturned,
            "replayed_decisions": rollout.replay(),
        } | self._compare_figures(status)

    def _send(self, status: sluice.RolloutStatus) -> None:
        if (status.details.get("observed") or {}).get("mirror") and status.details["step"]:
            if status.details["step"]["title"] == "analysis":
                batch = self.deployment.scenario.batch
                self._shadowed.append(self.traffic.send(REQUESTS_PER_SECOND, batch))
        elif status.weight:
            # At 10%, the gate `slo` needs twice the traffic for a verdict within two minutes.
            self.traffic.send(REQUESTS_PER_SECOND * (2 if status.weight <= 10 else 1), 1)
        self.traffic.submit_labels()

    def _find_outcome(self, status: sluice.RolloutStatus, seconds: float) -> str | None:
        if status.phase not in self._since:
            self._since[status.phase] = seconds
            name = f"{self.deployment.scenario.name}, {self.role}, {seconds:.0f} s"
            CONSOLE.print(f"{name}: {status.phase}: {status.message}", markup=False, soft_wrap=True)
        uri, age = self.deployment.models[self.role].uri, seconds - self._since[status.phase]
        if status.stable == uri:
            return PROMOTED
        past = (one for one in status.details.get("history", ()) if one["uri"] == uri)
        if any(one["outcome"] == "RolledBack" for one in past):
            return ROLLED_BACK
        if status.phase == "Paused" and status.candidate == uri and age > PAUSE_SECONDS:
            return PAUSED
        is_hopeless = not self.deployment.scenario.allows_verdict
        is_hopeless &= len(self._shadowed) > SELECTIVE_SECONDS
        return OPEN if is_hopeless or seconds > self.limit else None

    def _compare_figures(self, status: sluice.RolloutStatus) -> dict[str, Any]:
        """Return the figures of the gate `quality`, and scikit-learn's for as many early labels."""
        (gate,) = (one for one in status.gates if one.name == "quality")
        if not (shown := parse_figures(gate.explanation)):
            return {"samples": 0, "reported": None, "expected": None}
        scenario, sent = self.deployment.scenario, pd.concat(self._shadowed)
        if scenario.pattern != "only positives":
            sent = sent[sent["delay"] <= LATE_SECONDS]
        rows = self.deployment.live.iloc[sent["position"].to_numpy()]
        counts = (rows["y"] != scenario.usual) | (scenario.goal != "detect")
        rows = rows[counts.cumsum().to_numpy() <= shown.samples]
        outputs = self.deployment.select_outputs(self.role, rows)
        expected = compute_gate_figures(
            scenario.goal, rows["y"].to_numpy(), *outputs, cap=self.deployment.error_cap
        )
        return {"samples": shown.samples, "reported": shown.figures, "expected": expected}


def run_scenario(
    client: sluice.Client, deployment: Deployment, given: Namespace, stop: Event
) -> list[dict[str, Any]]:
    """Roll out the bad candidate, and then the good one."""
    scenario = deployment.scenario
    rng = Options(runs=1, seed=given.seed).rng(SCENARIOS.index(scenario))
    with Predictor(client.up(), scenario.name, allow_extra=True) as predictor:
        traffic = Traffic(
            scenario=scenario, live=deployment.live, client=client, predictor=predictor, rng=rng
        )
        return [
            Trial(
                deployment=deployment, traffic=traffic, role=role, limit=given.limit, stop=stop
            ).run()
            for role in ((BAD,) if given.quick else (BAD, GOOD))
        ]


def check_row(row: dict[str, Any]) -> Iterator[Claim]:
    """Yield the claims about one rollout."""
    name, outcome = f"{row['problem']}, {row['labels']}, {row['candidate']}", row["outcome"]
    truth = row["truth"]
    yield Claim(claim=f"{name}: {truth} on all true labels", holds=truth == row["candidate"])
    if not row["allows_verdict"]:
        is_explained = any(one.get("warningCode") == "SelectiveLabels" for one in row["gates"])
        yield Claim(
            claim=f"{name}: {outcome}, and the status must name selective labels",
            holds=outcome == OPEN and is_explained and "label" in row["message"],
        )
        return
    if row["candidate"] == BAD:
        is_right = outcome in {ROLLED_BACK, PAUSED} and not row["peak_weight"]
    else:
        is_right = outcome == PROMOTED and not row["overturned"]
    yield Claim(claim=f"{name}: {outcome} at {row['peak_weight']}% of the traffic", holds=is_right)
    reported, expected = row["reported"], row["expected"]
    yield Claim(
        claim=f"{name}: the status has {_format(reported)}, and scikit-learn {_format(expected)}",
        holds=reported is not None
        and all(
            abs(one - other) <= FIGURE_TOLERANCE * max(expected)
            for one, other in zip(reported, expected, strict=True)
        ),
    )


def _format(figures: Figures | None) -> str:
    return f"{figures.candidate:.4g} vs {figures.stable:.4g}" if figures else "no figures"


def show_rows(rows: list[dict[str, Any]]) -> None:
    """Print one line for each rollout. Figures compare the candidate with stable."""
    head = ("Problem, labels", "Candidate", "All labels", "Result", "Status", "scikit-learn")
    lines = [
        (
            f"{row['problem']}, {row['labels']}",
            row["truth"],
            "\n".join(f"{name} {_format(one)}" for name, one in row["true_figures"].items()),
            f"{row['outcome']} after {row['seconds']} s",
            f"{_format(row['reported'])} on {row['samples']:,}",
            _format(row["expected"]),
        )
        for row in rows
    ]
    show("Rollouts through real servers", head, lines)


def parse_arguments() -> Namespace:
    """Parse the command-line options."""
    parser, names = ArgumentParser(description=__doc__), [one.name for one in SCENARIOS]
    parser.add_argument("--only", nargs="+", choices=names, help="run only these scenarios")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--quick", action="store_true", help="smoke test with one bad candidate")
    parser.add_argument("--limit", type=float, default=900, help="seconds for each rollout")
    parser.add_argument("--port", type=int, help="the port of local mode (default: a free one)")
    parser.add_argument(
        "--latency",
        help="replace the drafted latency threshold of 100ms on an overloaded machine, such as 1s",
    )
    given = parser.parse_args()
    given.name = "-".join(("judge-served", *(given.only or ())))
    given.only = given.only or (["amounts"] if given.quick else names)
    given.folder = FOLDER / given.name
    return given


def main() -> int:
    """Run the scenarios. Their state stays in `build/bench`, for `sluice rollout explain`."""
    given, stop = parse_arguments(), Event()
    report = Report(name=given.name, options=Options(runs=1, seed=given.seed))
    client = sluice.Client(home=given.folder / ".sluice", workspace=given.folder / "build/sluice")
    if given.folder.exists():
        client.down()
        shutil.rmtree(given.folder)
    for folder in (given.folder, SCRATCH):
        folder.mkdir(parents=True, exist_ok=True)
    with ThreadPoolExecutor(len(SCENARIOS)) as pool:
        try:
            client.up(port=given.port)
            ready = [prepare(client, one, given) for one in SCENARIOS if one.name in given.only]
            results = pool.map(lambda one: run_scenario(client, one, given, stop), ready)
            rows = [row | {"latency": given.latency} for result in results for row in result]
        finally:
            stop.set()
            pool.shutdown()  # a running scenario would start local mode again
            client.down()
    show_rows(rows)
    edit = f"the latency threshold is {given.latency}" if given.latency else "none"
    CONSOLE.print(f"Edits to the drafted policies: {edit}")
    return report.write(rows, [claim for row in rows for claim in check_row(row)])


if __name__ == "__main__":
    sys.exit(main())
