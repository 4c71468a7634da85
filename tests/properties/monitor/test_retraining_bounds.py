"""The retraining limits hold with two monitors that race each other and are killed."""

import random
from collections import Counter
from datetime import timedelta
from functools import partial

import pytest
from sluice_core.api.trainingrun import Fingerprints, TrainingState
from sluice_kube.errors import UnavailableError
from sluice_monitor.retraining.launcher import Report, Task
from sluice_monitor.retraining.retrainer import Retrainer
from sluice_monitor.retraining.runs import Run
from support.conditions import count_if
from support.kube.memory_api_server import BEGINNING, MemoryApiServer
from support.monitor.retraining_world import Deployed, ScriptedLauncher

MAX_RUNS, PER_INCIDENT, INTERVAL = 2, 2, timedelta(hours=1)
SPEC = {
    "triggers": ["Drift", "NewData"],
    "schedule": "0 */6 * * *",
    "maxRunsPerIncident": PER_INCIDENT,
    "historyLimit": 10,
}


class Killed(BaseException):
    """Raised where a monitor is killed."""


class Disturbed:
    """Any event may occur before and after each call."""

    def __init__(self, inner, disturb) -> None:
        self._inner, self._disturb = inner, disturb

    def __getattr__(self, name):
        return partial(self._call, getattr(self._inner, name))

    def _call(self, method, *arguments, **options):
        self._disturb()
        answer = method(*arguments, **options)
        self._disturb()
        return answer


class Storm(ScriptedLauncher):
    """Checks the limits when a training actually starts, against its own record."""

    def __init__(self, seed: int) -> None:
        super().__init__()
        self.chance, self.now = random.Random(seed), BEGINNING
        self.api = MemoryApiServer(lambda: self.now)
        self.deployments = {name: Deployed(self.api, name, **SPEC) for name in "abc"}
        self.monitors = [self.build_monitor(), self.build_monitor()]
        self.is_calm, self.busy = False, []
        self.starts, self.candidates, self.faults = {}, {}, set()
        self.by_incident, self.trained = Counter(), 0

    def build_monitor(self) -> Retrainer:
        api, launcher = Disturbed(self.api, self.disturb), Disturbed(self, self.disturb)
        return Retrainer(api, launcher, max_runs=MAX_RUNS)

    def start(self, task: Task) -> str:
        if task.run and task.request.name not in self.tasks:
            self.check_bounds(task, Run.parse(task.run))
        return super().start(task)

    def check_bounds(self, task: Task, run: Run) -> None:
        name = run.spec.deployment
        assert task.request.deployment not in {one.request.deployment for one in self.running}
        assert len(self.running) < MAX_RUNS
        body = self.deployments[name].body
        assert body["status"]["phase"] != "Progressing"
        assert not body["spec"].get("suspend")
        if count_if("repeated", name in self.starts and not run.spec.force):
            assert self.now - self.starts[name] >= INTERVAL
        if count_if("automatic", run.spec.cause != "Manual"):
            assert (name, run.spec.fingerprints) not in self.faults
        if count_if("drift", run.spec.cause == "Drift"):
            self.by_incident[run.spec.incident] += 1
            assert self.by_incident[run.spec.incident] <= PER_INCIDENT
        self.starts[name] = self.now
        self.trained += 1

    def disturb(self) -> None:
        luck = 1 if self.is_calm else self.chance.random()
        if luck < 0.01:
            raise Killed
        if luck < 0.02:
            raise UnavailableError("no answer")
        if luck < 0.12 and len(self.busy) == 1:
            if luck < 0.025:
                self.ask(self.pick())
            self.run_pass(1 - self.busy[0])

    def run_pass(self, number: int) -> None:
        self.busy.append(number)
        listed = [
            (one.body, [run.body for run in one.runs], one.incident)
            for one in self.chance.sample([*self.deployments.values()], 3)
        ]
        try:
            for arguments in listed:
                self.monitors[number].reconcile(*arguments, self.now)
        except Killed:
            self.monitors[number] = self.build_monitor()
        self.busy.pop()

    def pick(self) -> Deployed:
        return self.deployments[self.chance.choice("abc")]

    def ask(self, deployed: Deployed) -> None:
        deployed.ask(f"x{self.chance.getrandbits(40)}", force=self.chance.random() < 0.5)

    def end_training(self, task: Task) -> None:
        spec = Run.parse(task.run).spec
        state = self.chance.choice(["Succeeded"] * 3 + ["Failed", "Refused", "Interrupted"])
        inputs, model = spec.fingerprints or self.inputs, ""
        if state == "Succeeded":
            version, deployed = self.api.version, self.deployments[spec.deployment]
            model = deployed.revision(version)["uri"]
            self.candidates[spec.deployment] = version, inputs
            deployed.set_status(phase="Progressing")
        elif state != "Interrupted":
            self.faults.add((spec.deployment, inputs))
        report = Report(state=TrainingState(state), model=model, fingerprints=inputs)
        self.reports[task.request.name] = report

    def end_work(self, share: float) -> None:
        for name in [name for name in self.candidates if self.chance.random() < share]:
            version, inputs = self.candidates.pop(name)
            outcome = self.chance.choice(["Promoted", "RolledBack"])
            self.deployments[name].end_rollout(version, outcome)
            if outcome == "RolledBack":
                self.faults.add((name, inputs))
        for task in [task for task in self.running if self.chance.random() < share]:
            self.end_training(task)

    def step(self) -> None:
        self.now += timedelta(minutes=self.chance.choice([1, 1, 1, 20, 20, 90, 900]))
        self.end_work(0.4)
        luck, deployed = self.chance.random(), self.pick()
        if luck < 0.1:
            self.inputs = Fingerprints(data=str(luck))
        elif luck < 0.25:
            deployed.open_incident("InputDrift")
        elif luck < 0.3:
            self.ask(deployed)
        elif luck < 0.5:
            deployed.set_spec(suspend=luck < 0.33)
        self.run_pass(self.chance.randrange(2))


@pytest.mark.at_least(repeated=5, automatic=5, drift=1, kept=1)
@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
def test_no_injected_fault_exceeds_a_limit_or_leaves_a_run_stuck(seed: int) -> None:
    storm = Storm(seed)
    for _ in range(120):
        storm.step()
    storm.is_calm = True
    asked = {run.name for one in storm.deployments.values() for run in one.runs}
    for deployed in storm.deployments.values():
        deployed.set_spec(suspend=False)
    for _ in range(12):
        storm.now += timedelta(days=8)
        storm.end_work(1)
        storm.run_pass(0)
    assert storm.trained >= 10
    for deployed in storm.deployments.values():
        assert all(run.settled_at for run in deployed.runs if count_if("kept", run.name in asked))
        assert len(deployed.runs) <= 24


class Race(Storm):
    """Drift triggers a run of `a`, and one event occurs between two of the monitor's calls."""

    def __init__(self, point: int, event) -> None:
        super().__init__(seed=0)
        self.calls_left, self.event = point, event
        for deployed in self.deployments.values():
            deployed.set_spec(retraining={"project": "sluice.yaml"})
        self.deployments["a"].open_incident("InputDrift")

    def disturb(self) -> None:
        self.calls_left -= 1
        if self.calls_left == 0:
            self.event(self)

    def run_passes(self) -> None:
        for _ in range(4):
            self.now += timedelta(seconds=10)
            self.run_pass(0)


def overtake(race: Race, names: str) -> None:
    for name in names:
        race.deployments[name].ask(f"{name}-forced", force=True)
        race.deployments[name].reconcile(race.monitors[1], race.now)


def kill_and_suspend(race: Race) -> None:
    race.deployments["a"].set_spec(suspend=True)
    raise Killed


RACES = {
    "same deployment": (partial(overtake, names="a"), 1),
    "other deployments": (partial(overtake, names="bc"), MAX_RUNS),
    "kill": (kill_and_suspend, 1),
}


@pytest.mark.parametrize("name", RACES)
def test_the_bounds_hold_wherever_a_start_is_interrupted(name: str) -> None:
    event, expected = RACES[name]
    for point in range(1, 27):
        race = Race(point, event)
        race.run_passes()
        assert race.calls_left <= 0
        race.deployments["a"].set_spec(suspend=False)
        race.run_passes()
        assert race.trained == expected, point
