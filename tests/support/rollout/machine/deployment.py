"""One deployment under the real reconcile pass. Its public methods are the moves of a history."""

import json
from dataclasses import replace
from datetime import timedelta
from functools import cache

from sluice_core.api.status import ModelDeploymentStatus
from sluice_core.backtest import Backtest, BacktestSums, RefitCheck, RefitResult
from sluice_core.clearance import Approval, Clearance, Effect, Requirement
from sluice_core.phase import IDLE_PHASES, Phase
from sluice_core.tally import TallyQuery
from sluice_core.types import Action, ActionVerb, Difference, Routes, SignOff
from sluice_operator.controller.restore import dump_checkpoint, load_checkpoint, parse_status
from sluice_operator.controller.status import StatusView
from sluice_operator.rollout.findings import list_keys, list_trade_offs
from sluice_operator.rollout.reconcile import DesiredState, Memory, Reconciliation, reconcile
from sluice_operator.rollout.status import Status
from sluice_operator.rollout.users import format_rollout_id
from sluice_operator.simulation.behaviour import Behaviour
from sluice_operator.simulation.world import START, World

from support.rollout.backtests import build_rows
from support.rollout.machine.attempt import View
from support.rollout.machine.evidence import CLASSIFIERS, METRICS, BatchEvidence, build_batch
from support.rollout.machine.follow_ups import FollowUps
from support.rollout.machine.manifests import (
    EDITS,
    LOGS,
    NAME,
    Manifest,
    build_manifest,
    build_model,
    parse_manifest,
)
from support.rollout.machine.oracle import Oracle, get_traffic
from support.rollout.machine.report import Report
from support.rollout.machine.traffic_checks import check_replay, check_status, check_traffic

FIRST_RULES = 1
_CLEARED = Clearance(policy="production", risk_class="Medium", digest="", policy_digest="")
POLICIES = {
    effect.value: replace(
        _CLEARED, requirements=(Requirement(name=effect, met=False, message="no", effect=effect),)
    )
    for effect in Effect
}
POLICIES |= {
    "none": None,
    "cleared": _CLEARED,
    "own proof": replace(_CLEARED, needs_own_proof=True),
    "no trade-offs": replace(_CLEARED, approved_trade_offs=()),
    "override": replace(POLICIES["Stop"], override=Approval(name="urgent", by="ann", at=START)),
}
INTERFACES = {
    name: replace(CLASSIFIERS, differences=(Difference(name=name, detail="it differs"),))
    for name in ("input/visits", "output/score")
} | {"same": CLASSIFIERS, "unknown": replace(CLASSIFIERS, unknown="a server does not respond")}
SIGN_OFFS = {"approved": SignOff(approved_by=("tess",)), "rejected": SignOff(rejection="tess: no")}
OUTAGES = ("router_down", "router_deaf", "metrics", "stable", "candidate", "both", "load")
_DOWN, _BROKEN = Behaviour(startup=timedelta.max), Behaviour(broken="digest differs")
_BUILT_IN = {"own": frozenset(), "defaults": frozenset({"ErrorRate"}), "built-in": METRICS}
"""The metrics whose gates get their defaults, and for which built-in guardrails run."""
_REPLAY_INTERVAL = 50
"""A replay costs several passes."""


class Deployment:
    def __init__(self, report: Report, kind: str, plan: str, gates: str = "own") -> None:
        """Apply a first model."""
        self._report, self._kind, self._oracle = report, kind, Oracle(report)
        self._follow_ups = FollowUps(report)
        self._world, self._evidence = World(), BatchEvidence(skips_empty=True)
        self._memory = Memory(status=Status(deployment=NAME))
        self._clients = replace(
            self._world.clients,
            evidence=self._evidence,
            compare_models=lambda *_: self._interfaces.get(self._rollout, CLASSIFIERS),
            read_backtest=lambda status: self._backtests.get((status.stable, status.candidate)),
            builtin_metrics=_BUILT_IN[gates],
        )
        self._interfaces, self._backtests, self._sign_offs = {}, {}, {}
        self._manifests: list[Manifest] = []
        self._actions: list[Action] = []
        self._pages: list[tuple[Status, View]] = []
        """The statuses that users have read."""
        self._clearance, self._version, self._passes, self._is_deleted = None, 1, 0, False
        self._apply(build_manifest(kind, plan))
        self.reconcile()

    @property
    def status(self) -> Status:
        return self._memory.status

    @property
    def _rollout(self) -> str:
        revision = self.status.evidence_revision
        return format_rollout_id(revision.name, self.status.attempt) if revision else ""

    # The operator

    def reconcile(self) -> None:
        was = self._world.routes
        done = self.last = self._run_pass(self._memory)
        self._evidence.skips_empty = not any(one.blind_since for one in self.status.gates.values())
        self._actions = [one for one in self._actions if one.id > self.status.last_action]
        self._passes += 1
        self._report.counts["passes"] += 1
        self._oracle.check(done)
        if not self._is_deleted:
            check_traffic(self._report, done, was, self._world)
            check_status(self._report, done)
            self._follow_ups.check(done)
        if self._passes % _REPLAY_INTERVAL == 0:
            check_replay(self._report, done)

    def _run_pass(self, memory: Memory) -> Reconciliation:
        clearance = self._clearance
        if clearance and clearance.approved_trade_offs is not None and self.status.on_trial:
            found = list_trade_offs(self.last.spec, self.status)
            clearance = replace(clearance, has_open_trade_off=bool(found))
        sign_off = self._sign_offs.get(self.status.candidate, SignOff())
        desired = DesiredState(
            spec=self._spec,
            actions=tuple(self._actions),
            clearance=clearance,
            sign_off=sign_off if self._spec.strategy.preview else None,
            deleted=self._is_deleted,
        )
        return reconcile(desired, memory, self._clients)

    def wait(self, seconds: int = 0) -> None:
        """Let time pass, and reconcile for as long as the operator would do so without a delay."""
        self._world.now += timedelta(seconds=seconds)
        for _ in range(60):
            routes = self._world.routes
            self.reconcile()
            if self.last.decision.requeue_after != timedelta(0) and routes == self._world.routes:
                break
        else:
            self._report.expect("settles", is_met=False, failure="busy loop")
        self._pages.append((self.status, self._oracle.attempt.show(self.status)))

    def restart(self, age: int = 0) -> None:
        """Continue from the stored status and checkpoint. The checkpoint is written less often."""
        saved = [one for one, _ in self._pages[-age:] if age and one.attempt == self.status.attempt]
        view = StatusView(spec=self.last.spec, status=self.status, seen=self.last.seen)
        body = {"metadata": {"name": NAME, "resourceVersion": "1000000"}}
        body["status"] = json.loads(json.dumps(view.to_dict(body)))
        ModelDeploymentStatus.model_validate(body["status"])
        status = load_checkpoint(parse_status(body), dump_checkpoint([*saved, self.status][0]))
        self._memory = Memory(status=status)

    def lose_status(self) -> None:
        """Decide without saving. As in the operator, only a rollback then changes the routes."""
        self._run_pass(_Unwritable(status=self.status))

    # Users

    def _apply(self, manifest: Manifest) -> bool:
        spec = parse_manifest(manifest)
        if spec is None or [manifest] == self._manifests[-1:]:
            return False
        self._spec = spec
        self._manifests.append(manifest)
        return True

    def release(self, back: int = 0) -> None:
        """Apply a new model, or an earlier one."""
        self._version += not back
        model = build_model(self._kind, max(self._version - back, 1))
        self._apply(self._manifests[-1] | {"model": model})

    def edit(self, name: str, place: int = 0) -> None:
        """Make the edit at the first place from this one at which admission accepts it."""
        edited = (EDITS[name](self._manifests[-1], place + more) for more in range(3))
        self._report.counts[f"edit {name}"] += any(map(self._apply, edited))

    def replace_plan(self, plan: str) -> None:
        old = self._manifests[-1]
        self._apply(
            old | build_manifest(self._kind, plan) | {"model": old["model"], "suspend": None}
        )

    def reapply(self, back: int) -> None:
        """A GitOps tool applies an earlier manifest again."""
        self._apply(self._manifests[-back - 1 :][0])

    def ask(self, verb: str, client: str = "current", age: int = 0) -> None:
        """Request an action, possibly from an outdated page. A `released` client sends no keys."""
        verb, now = ActionVerb(verb), self._oracle.attempt.show(self.status)
        status, view = [*self._pages, (self.status, now)][-age - 1 :][0]
        has_keys = client == "current" and self.last.seen.rules > FIRST_RULES
        revision = status.stable if verb is ActionVerb.UNDO else status.candidate or status.stable
        name = revision.name if revision else "unknown"
        action = Action(
            id=f"{len(self._oracle.views):06}",
            verb=verb,
            revision=status.rejected[-1] if verb is ActionVerb.RETRY and status.rejected else name,
            step=status.step + 1 if client != "kubectl" else None,
            holds=list_keys(status, verb, name) if has_keys else None,
        )
        self._oracle.views[action.id] = view if has_keys else now
        self._actions.append(action)

    def set_policy(self, name: str) -> None:
        self._clearance = POLICIES[name] if self._kind != LOGS else None

    def sign_off(self, decision: str) -> None:
        self._sign_offs[self.status.candidate] = SIGN_OFFS[decision]

    def delete(self) -> None:
        self._is_deleted = True
        self.reconcile()

    # Evidence

    def send_requests(self, outcome: str = "succeeding") -> None:
        judged, routes = self.status.judged_revision, self._world.routes
        if judged and judged.name in {*routes.weights, *routes.mirror}:
            self._evidence.add_requests(self._rollout, outcome)

    def send_pairs(self, rows: str, change: str = "labelled") -> None:
        if self._world.routes.mirror:
            key = self._rollout if self.status.judged_revision else self.status.stable.name
            self._evidence.add_pairs(key, change, rows)

    def relabel(self, labels: str) -> None:
        self._evidence.add_pairs(self._rollout, "relabelled", labels)

    def backtest(self, rows: str) -> None:
        status, queries = self.status, (one for one in self.last.queries if one.tally)
        self._world.now += timedelta(microseconds=1)
        self._backtests[status.stable, status.candidate] = Backtest(
            at=self._world.now,
            anchor=status.anchor.name if status.anchor else "",
            labels=build_batch(rows).shape[1],
            sums=tuple(_sum_batch(rows, one.metric, one.tally) for one in queries),
        )

    def check_refit(self, result: str) -> None:
        self._world.now += timedelta(microseconds=1)
        check = RefitCheck(result=RefitResult(result), reason="held", max_change=1.0)
        found = Backtest(at=self._world.now, refit=check)
        self._backtests[self.status.stable, self.status.candidate] = found

    def show_interface(self, name: str) -> None:
        self._interfaces[self._rollout] = INTERFACES[name]

    # Outages

    def fail(self, part: str) -> None:
        old, new = self.status.baseline_revision, self.status.judged_revision
        if part == "metrics":
            self._evidence.is_down = True
        elif part.startswith("router"):
            setattr(self._world, part, True)
        elif self._kind != LOGS:
            for one in filter(None, {"stable": [old], "both": [old, new]}.get(part, [new])):
                self._world.behaviours[one.uri] = _BROKEN if part == "load" else _DOWN

    def recover(self) -> None:
        self._world.router_down = self._world.router_deaf = self._evidence.is_down = False
        self._world.behaviours.clear()

    # Moves that keep a history going

    def start(self) -> None:
        """Start a rollout unless one is running."""
        if not self.status.stable:
            self.wait(5)
        if not self.status.on_trial:
            self.release()
            self.wait()
            self.wait(5)

    def proceed(self) -> None:
        """Provide what the current step needs from a good model and its users."""
        status = self.status
        for step in self.last.spec.strategy.plan[status.step :][: status.on_trial]:
            if step.analysis:
                self.send_requests()
                self.send_pairs("better")
            elif step.approval:
                self.ask("Promote")
            elif step.preview:
                self.sign_off("approved")
            elif step.backtest:
                self.backtest("better")
            if status.pause:
                self.ask("Resume")
        self.wait(31)

    def follow_advice(self) -> None:
        """Request the mildest action that the status offers."""
        verbs = (verb for one in self.status.holds if one.blocking for verb in one.actions)
        self.ask(next(verbs, "Resume"))
        self.wait()

    def finish(self) -> None:
        """End all trouble, and proceed for as long as that helps."""
        self.recover()
        self._clearance = self._clearance and _CLEARED
        if self._spec.suspend:
            self.edit("suspend")
        places = []
        while (
            self.status.on_trial and (place := (self.status.phase, self.status.step)) not in places
        ):
            places.append(place)
            self.proceed()

    # Moves with a property of their own

    def tighten(self, name: str, place: int) -> None:
        self.wait()
        self.wait()
        before, attempt = self.status, self._oracle.attempt
        visit = attempt.visit
        # Adding an approval that was given and then deleted only restores the steps.
        restores = visit and visit.step.approval and visit.is_done and visit.others != attempt.plan
        self.edit(name, place)
        self.wait()
        if before.on_trial and not restores and self._manifests[-2]["strategy"]["steps"]:
            is_held = get_traffic(self.status) <= get_traffic(before)
            self._report.expect(
                "4 tightening", is_held and self.status.stable == before.stable, name
            )

    def abort_without_storage(self) -> None:
        """Abort with no counts and no writable status, and perhaps behind other actions."""
        status, world = self.status, self._world
        routed = {*world.routes.weights, *world.routes.mirror}
        if not status.on_trial or status.candidate.name not in routed:
            return
        if status.stable.name in {*world.observe(NAME).ready, *routed}:
            world.router_down = world.router_deaf = False
            self.fail("metrics")
            self.ask("Abort")
            self.lose_status()
            is_back = world.routes == Routes(weights={status.stable.name: 100})
            self._report.expect("only the router", is_back)
            self._evidence.is_down = False

    def rest(self) -> None:
        """Without outages or users, a rollout ends or reports that it needs a user."""
        self.recover()
        for _ in range(40):
            self.wait(8 * 86_400)
            self.wait(5)
            status, plan = self.status, self.last.spec.strategy.plan
            if status.phase in IDLE_PHASES - {Phase.FAILED}:
                self._report.expect(
                    "settles", self._world.routes == status.routing.routes, "routes"
                )
                return
            is_asking = any(one.approval or one.preview for one in plan[status.step :][:1])
            is_unread = any(one.kind == "NotReady" and one.needs_user for one in status.holds)
            is_held = status.pause or status.waiting or self._spec.suspend or is_unread
            if is_held or (is_asking and status.on_trial):
                if status.on_trial and self.last.seen.rules > FIRST_RULES:
                    self._report.expect("9 reason", any(one.blocking for one in status.holds))
                self._report.counts["settles"] += 1
                return
        self._report.expect("settles", is_met=False, failure=self.status.phase)


class _Unwritable(Memory):
    def is_settled(self, result: Reconciliation) -> bool:
        return result.decision.status.phase is not Phase.ROLLING_BACK


@cache
def _sum_batch(name: str, metric: str, query: TallyQuery) -> BacktestSums:
    stable, candidate, labels = build_batch(name).astype(object)
    rows = build_rows(labels, stable, candidate)
    tally = rows.build_table(rows.stable).tally(metric, query)
    return BacktestSums(metric=metric, query=query, stable=tally, anchor=tally)
