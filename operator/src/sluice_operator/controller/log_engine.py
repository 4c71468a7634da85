"""The engine and the evidence of the backend External, locally and in a cluster.

Complete logs stand for the routes. While they are incomplete, the rules therefore hold the attempt
as they do for a route mismatch, and gates can still prove harm.
"""

import time
from collections.abc import Callable
from dataclasses import asdict, dataclass, replace
from datetime import datetime, timedelta
from functools import cached_property, partial
from operator import itemgetter

from sluice_core.api.defaults import SLO
from sluice_core.api.scalars import format_with_days
from sluice_core.api.server import ServerGoal, ServerObjective, ServerResponse
from sluice_core.api.v1alpha1 import Comparison, Metric, Spec, StrategyType
from sluice_core.message import Message
from sluice_core.model_name import format_model
from sluice_core.phase import Phase
from sluice_core.types import Arm, DesiredTraffic, GateQuery, Revision, ServingStatus, Window
from sluice_kube.resources import Object, name_of, namespace_of
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_ledger.logs import LogCounts, LoggedVersion, LogPolicy, LogStart, locate_policy
from sluice_ledger.queries import LogCountsQuery, LogStartQuery, ServedAgesQuery, SteadySplitQuery
from sluice_ledger.ticks import TICK_SECONDS

from sluice_operator.controller.log_status import COMPLETE, NOT_DEPLOYED, RECEIVING, is_recommended
from sluice_operator.controller.restore import parse_status
from sluice_operator.evidence.comparison import compare_models
from sluice_operator.evidence.label_checks import ClassCoverage
from sluice_operator.evidence.ledger import LedgerEvidence
from sluice_operator.evidence.split_balance import SplitBalance
from sluice_operator.rollout.gates import find_enforced_gates
from sluice_operator.rollout.interfaces import Clients
from sluice_operator.rollout.model_interface import ModelInterface, ObjectiveInterface

MIN_SILENCE = timedelta(hours=1)
"""The shortest default time without served rows after which a deployment is Degraded."""
SILENCE_MARGIN = 3
"""The default limit, as a multiple of the second longest gap. The longest may be an outage."""
GAP_MEMORY = timedelta(days=30)
_KEPT_GAPS = 8
HANDOVER_SECONDS = 60
"""A version has stopped serving if its latest row is this much older than another version's."""
RENEWAL_SECONDS = 60
"""How often the policy is written again, in case the ledger was restored."""
_SET_BASELINE = "name the version that serves in spec.model.baseline.version"
_CHECK = "check the application's log for warnings from sluice_client"
_UNCHECKED = "log `context` to check that both versions get the same callers and inputs"
_RESTART = "to leave out earlier rows, abort and retry the rollout"


@dataclass(slots=True)
class _Progress:
    """What has been read for one attempt. After a restart, it is read again."""

    policy: LogPolicy
    counts: LogCounts
    start: LogStart | None = None
    coverage: ClassCoverage | None = None
    balance: SplitBalance | None = None
    renew_at: float = 0.0
    silent_seconds: int = 0
    """The age of the latest served row in the previous pass."""


class LogEngines:
    """Creates the clients of deployments in log-only mode."""

    def __init__(self) -> None:
        self._progress: dict[tuple[str, str], _Progress] = {}

    def open(
        self, body: Object, spec: Spec, source: LedgerEvidence | None, clock: Callable[[], datetime]
    ) -> Clients:
        """Return the clients for one pass."""
        engine = _LogEngine(body, spec, source or LedgerEvidence(_refuse_ledger), self._progress)
        return Clients(
            serving=engine,
            evidence=engine,
            clock=clock,
            compare_models=partial(compare_models, engine.read_interface),
            builtin_metrics=frozenset({*LedgerEvidence.METRICS, Metric.ERROR_RATE}),
        )


def _refuse_ledger() -> Ledger:
    raise LedgerError("the operator has no ledger", hint="install one", code="LedgerNotFound")


class _LogEngine:
    def __init__(
        self,
        body: Object,
        spec: Spec,
        source: LedgerEvidence,
        progress: dict[tuple[str, str], _Progress],
    ) -> None:
        self._spec, self._source, self._progress = spec, source, progress
        self._key, self._status = (namespace_of(body), name_of(body)), parse_status(body)
        self._attempt = f"{body['metadata']['uid']}/{self._status.attempt}"
        self._is_split = spec.strategy.type is StrategyType.CANARY
        # Gates count from the second step on. Until then, clients keep the candidate's logs.
        self._is_judging = self._status.on_trial and self._status.step > 0

    def route(self, name: str, routing: DesiredTraffic) -> None:
        """Route nothing. The next `observe` declares the versions of the stored status."""

    def observe(self, name: str) -> ServingStatus:
        """Report the state of the logs in `waiting`, as a message with a code."""
        status = self._status
        names = frozenset(one.name for one in status.routing.revisions)
        try:
            found = self._assess(self._source.connect(), name)
        except (LedgerError, OSError) as error:
            self._source.close()
            found = Message("LedgerUnavailable", f"cannot read the logs: {error}")
        is_held = (self._is_judging or status.phase is Phase.TERMINATING) and found.code != COMPLETE
        return ServingStatus(
            ready=names,
            waiting=dict.fromkeys(sorted(names), found),
            routes=None if is_held else status.routing.routes,
            route_error=found if is_held else "",
        )

    def _assess(self, ledger: Ledger, name: str) -> Message:
        if self._status.phase is Phase.TERMINATING:
            ledger.delete_document(locate_policy(name))
            self._progress.pop(self._key, None)
            return Message(COMPLETE, "")
        progress = self._declare(ledger, name)
        revisions = tuple(self._revisions)
        ages = ledger.query(ServedAgesQuery(deployment=name, revisions=revisions)).seconds
        serving = self._assess_serving(ages, self._find_limit(ledger, progress, ages))
        if not self._is_judging:
            return serving
        self._count(ledger, name, progress)
        if serving.code in {"OtherVersion", NOT_DEPLOYED} and not progress.counts.stable:
            return Message("OtherVersion", f"{serving}; {_SET_BASELINE}")
        found = self._assess_counts(progress.counts, ages)
        if found.code != COMPLETE:
            return found
        if doubt := self._find_doubt(ledger, progress, ages):
            return doubt
        if progress.balance and not progress.balance.has_context:
            found = Message(COMPLETE, f"{found}; {_UNCHECKED}")
        return Message(COMPLETE, str(serving)) if serving.code == "NoLogs" else found

    def _find_doubt(
        self, ledger: Ledger, progress: _Progress, ages: dict[str, int]
    ) -> Message | None:
        """Return why the rows would mislead the gates, although there are enough."""
        if self._is_split:
            difference = self._check_split(ledger)
            return Message("UnequalSplit", difference) if difference else None
        stable, candidate = self._status.routing.revisions
        old, new, counts = format_model(stable.uri), format_model(candidate.uri), progress.counts
        if candidate.name in (active := _list_active(ages)) and stable.name not in active:
            text = f"the logs show that your clients get {new} instead of the baseline, {old}"
            remedy = "check `version` and `mirrored` in the logs, then abort and retry the rollout"
            return Message("OtherVersion", f"{text}; {remedy}")
        share = counts.stable_failed / (counts.stable + counts.stable_failed)
        if share > self._failure_limit:
            text = f"{old} has no valid prediction for {share:.0%} of its rows, which no gate sees"
            remedy = "check model.response.classes, or log these requests for neither version"
            return Message("Incomplete", f"{text}; {remedy}; {_RESTART}")
        gap = progress.coverage and progress.coverage.find_gap(ledger)
        return Message("Incomplete", gap) if gap else None

    def _check_split(self, ledger: Ledger) -> str:
        """Return how the requests of the two versions differ, or ""."""
        progress = self._progress.get(self._key)
        if not (
            self._is_split
            and self._is_judging
            and progress
            and progress.policy.attempt == self._attempt
        ):
            return ""
        if progress.balance is None:
            stable, candidate = (one.name for one in self._status.routing.revisions)
            since = progress.policy.since_tick
            progress.balance = SplitBalance(self._key[1], stable, candidate, since)
        progress.balance.update(ledger, self._spec)
        return progress.balance.describe_difference()

    @property
    def _failure_limit(self) -> float:
        gates = (one for one in find_enforced_gates(self._spec) if one.metric is Metric.ERROR_RATE)
        limits = (one.margin for one in gates if one.comparison is Comparison.ABSOLUTE)
        return min(limits, default=SLO.margin)

    @cached_property
    def _revisions(self) -> dict[str, Revision]:
        status = self._status
        candidate = status.candidate if self._is_judging or not status.stable else None
        known = (*(one.revision for one in status.history), status.stable, candidate)
        return {one.name: one for one in known if one and one.is_external}

    def _declare(self, ledger: Ledger, name: str) -> _Progress:
        progress = self._progress.get(self._key)
        if progress is None or progress.policy.attempt != self._attempt:
            found = ledger.get_document(locate_policy(name))
            policy = LogPolicy.model_validate_json(found.body if found else "{}")
            if policy.attempt != self._attempt:
                policy = LogPolicy(
                    attempt=self._attempt,
                    since=ledger.last_arrival(),
                    since_tick=ledger.present_tick(),
                    gaps=policy.gaps,
                )
            progress = self._progress[self._key] = _Progress(policy, LogCounts(cursor=policy.since))
        versions = {
            one.server.version: _describe(name, one)
            for one in self._revisions.values()
            if one.server
        }
        is_split = self._is_split and self._is_judging
        wanted = progress.policy.model_copy(update={"versions": versions, "is_split": is_split})
        if versions and (wanted != progress.policy or time.monotonic() >= progress.renew_at):
            ledger.put_document(locate_policy(name), wanted.model_dump_json())
            progress.policy, progress.renew_at = wanted, time.monotonic() + RENEWAL_SECONDS
        return progress

    def _count(self, ledger: Ledger, name: str, progress: _Progress) -> None:
        """Count from the first pair on, because the candidate is deployed after the manifest."""
        stable, candidate = (one.name for one in self._status.routing.revisions)
        old = progress.counts
        query = LogCountsQuery(
            deployment=name, stable=stable, candidate=candidate, cursor=old.cursor
        )
        new = ledger.query(query)
        if new.pairs and progress.start is None:
            start = ledger.query(
                LogStartQuery(**{**query.to_dict(), "cursor": progress.policy.since})
            )
            progress.counts, progress.start = (
                ledger.query(replace(query, cursor=start.cursor)),
                start,
            )
            if (response := self._spec.model.response) and response.classes:
                progress.coverage = ClassCoverage(name, stable, candidate, start.cursor)
            return
        sums = {key: value + getattr(old, key) for key, value in asdict(new).items()}
        progress.counts = LogCounts(**sums | {"cursor": new.cursor})

    def _assess_counts(self, counts: LogCounts, ages: dict[str, int]) -> Message:
        revisions = self._status.routing.revisions
        # A shadow's table can be logged before the baseline's, with which the counts begin.
        logged = counts.stable, counts.candidate or (0 if self._is_split else counts.pairs)
        for one, rows in zip(revisions, logged, strict=True):
            if not rows or (self._is_split and one.name not in ages):
                what = "only mirrored predictions" if rows else "no valid prediction yet"
                return Message("NoLogs", f"{format_model(one.uri)} has logged {what}")
        stable, candidate = (format_model(one.uri) for one in revisions)
        if self._is_split:
            share = counts.candidate_failed / (counts.candidate + counts.candidate_failed)
            text = f"{candidate} failed on {share:.0%} of its rows, not counting unlogged requests"
        else:
            share = max(1 - counts.pairs / counts.stable, 0)
            text = f"{candidate} has no prediction for {share:.0%} of the rows of {stable}"
        if share <= (limit := self._failure_limit):
            is_whole = not (share or self._is_split)
            return Message(COMPLETE, "both versions log the same rows" if is_whole else text)
        remedy = _CHECK if self._is_split else "log both versions with the same request_id"
        return Message(
            "Incomplete", f"{text}, and the limit is {limit * 100:g}%; {remedy}; {_RESTART}"
        )

    def _find_limit(self, ledger: Ledger, progress: _Progress, ages: dict[str, int]) -> timedelta:
        """Return `monitor.maxSilence`, or else a limit that adapts to the usual gaps."""
        if (monitor := self._spec.monitor) and monitor.max_silence is not None:
            return monitor.max_silence
        before, progress.silent_seconds = progress.silent_seconds, min(ages.values(), default=0)
        notable = MIN_SILENCE.total_seconds() / SILENCE_MARGIN
        if max(before, progress.silent_seconds) <= notable:
            return MIN_SILENCE
        tick = ledger.present_tick()
        oldest = tick - GAP_MEMORY.total_seconds() / TICK_SECONDS
        gaps = [one for one in progress.policy.gaps if one[0] >= oldest]
        if progress.silent_seconds < before:
            gaps = sorted([(tick, before), *gaps], key=itemgetter(1), reverse=True)[:_KEPT_GAPS]
            progress.policy = progress.policy.model_copy(update={"gaps": tuple(gaps)})
            progress.renew_at = 0.0
        usual = gaps[1][1] if gaps[1:] else 0
        return max(MIN_SILENCE, timedelta(minutes=SILENCE_MARGIN * usual // 60))

    def _assess_serving(self, ages: dict[str, int], limit: timedelta) -> Message:
        stable = self._status.stable
        if stable is None or not ages:
            return Message("NoLogs", f"no served prediction has been logged yet; {_CHECK}")
        if limit and min(ages.values()) > limit.total_seconds():
            text = f"no served prediction has been logged for {format_with_days(limit)}"
            return Message("NoLogs", f"{text}; {_CHECK}, or raise monitor.maxSilence")
        active = _list_active(ages)
        versions = " and ".join(format_model(self._revisions[one].uri) for one in active)
        text = f"the logs show that your clients get {versions}"
        if active[1:] and self._spec.strategy.type is StrategyType.SHADOW:
            text += " (log unused predictions with mirrored=True)"
        if active != [stable.name] and is_recommended(self._status):
            return Message(NOT_DEPLOYED, text)
        if stable.name in active:
            return Message(RECEIVING, text)
        text += f" instead of {format_model(stable.uri)}"
        return Message("OtherVersion", text if self._is_judging else f"{text}; {_SET_BASELINE}")

    def read_interface(self, revision: str) -> ModelInterface:
        """Return what the spec declared. Only the logs show whether there are scores."""
        both = self._status.stable, self._status.candidate
        found = next(one for one in both if one and one.name == revision)
        known, given = _describe(self._key[1], found), found.server and found.server.objective
        classes, progress = known.target.classes, self._progress.get(self._key)
        chosen = given or ServerObjective(goal=ServerGoal.CLASSIFY)
        objective = ObjectiveInterface(
            goal=chosen.goal.value,
            is_declared=given is not None,
            positive=known.positive,
            has_probabilities=bool(progress and progress.start and progress.start.has_scores),
            loss=None if classes else "squared",
            error_cap=chosen.error_cap,
        )
        return ModelInterface(inputs=None, classes=dict.fromkeys(classes), objective=objective)

    def windows(self, name: str, questions: tuple[GateQuery, ...]) -> tuple[Window, ...]:
        """See `EvidenceSource.windows`."""
        try:
            found = [
                self._count_failures(name, q) for q in questions if q.metric == Metric.ERROR_RATE
            ]
            others = [self._shorten(name, q) for q in questions if q.metric != Metric.ERROR_RATE]
            found += self._source.windows(name, tuple(others))
            difference = self._check_split(self._source.connect())
        except (LedgerError, OSError) as error:
            self._source.close()
            return tuple(one.no_data(str(error), away=True) for one in questions)
        by_gate = {one.gate: one for one in found}
        return tuple(
            one.no_data(difference)
            if difference and one.comparison == Comparison.RELATIVE
            else by_gate[one.gate]
            for one in questions
        )

    def format_query(self, question: GateQuery) -> str:
        """See `EvidenceSource.format_query`."""
        if question.metric == Metric.ERROR_RATE:
            return f"ledger: LogCountsQuery({question.stable!r}, {question.candidate!r})"
        return self._source.format_query(question)

    def _count_failures(self, name: str, gate: GateQuery) -> Window:
        ledger = self._source.connect()
        cursor = int(gate.cursor or ledger.last_arrival())
        found = ledger.query(
            LogCountsQuery(
                deployment=name, stable=gate.stable, candidate=gate.candidate, cursor=cursor
            )
        )
        return Window(
            gate=gate.gate,
            cursor=str(found.cursor),
            stable=Arm(total=found.stable + found.stable_failed, bad=found.stable_failed),
            candidate=Arm(
                total=found.candidate + found.candidate_failed, bad=found.candidate_failed
            ),
        )

    def _shorten(self, name: str, gate: GateQuery) -> GateQuery:
        """Start a window of a split after the last change of weight, which would bias it.

        A window is normally one tick. It is longer after an outage, or while labels are scarce.
        """
        if gate.comparison != Comparison.RELATIVE or not (gate.maturity and gate.cursor):
            return gate
        *starts, users = map(int, gate.cursor.split(","))
        query = SteadySplitQuery(
            deployment=name,
            revision=gate.candidate,
            stable=gate.stable,
            maturity_seconds=gate.maturity.total_seconds(),
            cursor=max(starts),
            users_since=users,
        )
        start = self._source.connect().query(query).cursor
        return replace(gate, cursor=f"{start},{start},{users}")


def _list_active(ages: dict[str, int]) -> list[str]:
    return [one for one, age in ages.items() if age < min(ages.values()) + HANDOVER_SECONDS]


def _describe(deployment: str, revision: Revision) -> LoggedVersion:
    response = (revision.server and revision.server.response) or ServerResponse()
    return LoggedVersion.declare(deployment, revision.name, response.classes, response.positive)
