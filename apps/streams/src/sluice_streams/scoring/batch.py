"""Gets a result or a rejection for every record of a micro-batch, whatever the models do."""

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from math import ceil
from typing import NamedTuple

from sluice_streams.scoring.models import Models, ModelUnavailableError, Reply
from sluice_streams.scoring.records import Record, Rejection
from sluice_streams.scoring.routes import Routes, UserHash, split_records

OK, REJECTED, FAILED = OUTCOMES = ("ok", "rejected", "failed")
FAN_OUT = 8
"""Records that take a server down together are tried again in this many parts."""
MAX_STRIKES = 3
"""A record is rejected when it alone has taken a healthy server down this often."""
REPLICA_CHECKS = 64
"""Health checks in a row that must pass between two strikes. Seldon's Envoy keeps sending requests
to a dead replica until its Pod is unready, so one check may reach only a healthy one."""


class Results(NamedTuple):
    """The records that one call has scored, in the order of the reply's lists."""

    records: list[Record]
    reply: Reply


class Problem(NamedTuple):
    """Why a revision has not scored a record."""

    record: Record
    outcome: str
    code: str
    reason: str


@dataclass(slots=True)
class Share:
    """What one revision has made of the records that were assigned to it."""

    revision: str
    results: list[Results] = field(default_factory=list)
    problems: list[Problem] = field(default_factory=list)
    seconds: float | None = None
    """The time for one record that was sent alone. A batch's time would depend on the weight."""

    def count(self) -> Counter[str]:
        """Return the number of records by outcome."""
        counts = Counter(problem.outcome for problem in self.problems)
        counts[OK] = sum(len(one.records) for one in self.results)
        return counts

    def add(self, sent: list[Record], reply: Reply) -> list[Record]:
        """Add a reply, and return the records that the server has not reached."""
        if reply.rows:
            self.results.append(Results([sent[row] for row in reply.rows], reply))
            if len(sent) == 1 and self.seconds is None:
                self.seconds = reply.seconds
        self.problems += [Problem(sent[row], *why) for row, *why in reply.problems]
        if len(reply.rows) + len(reply.problems) == len(sent):
            return []
        reached = {*reply.rows, *(problem[0] for problem in reply.problems)}
        return [one for row, one in enumerate(sent) if row not in reached]

    def fail(self, records: list[Record], error: ModelUnavailableError) -> None:
        """Count records as failed, because their call has failed."""
        self.problems += [Problem(one, FAILED, error.code, str(error)) for one in records]


@dataclass(frozen=True, slots=True, kw_only=True)
class ScoredBatch:
    """The outcome of a micro-batch. Gates count `stable` and `candidate`, but not `rescued`."""

    routes: Routes
    hash_user: UserHash
    stable: Share
    candidate: Share
    rescued: Share
    """What stable has made of the records that the candidate has rejected or failed."""

    @property
    def results(self) -> list[Results]:
        """The results to deliver."""
        return [*self.stable.results, *self.candidate.results, *self.rescued.results]

    def list_rejections(self) -> Iterator[Rejection]:
        """Yield the records that no revision has scored."""
        final = (self.candidate,) if self.routes.has_failed_over else (self.stable, self.rescued)
        for share in final:
            for record, _, code, reason in share.problems:
                yield Rejection(
                    message=record.message,
                    request_id=record.request_id,
                    code=code,
                    reason=reason,
                    revision=share.revision,
                )


class BatchScorer:
    """Scores micro-batches under one version of the routes."""

    def __init__(
        self, models: Models, routes: Routes, wait: Callable[[ModelUnavailableError], None]
    ) -> None:
        """`wait` reports an outage and pauses. It may raise an error to abandon the batch."""
        self._models, self._routes, self._wait = models, routes, wait

    def score(self, records: list[Record]) -> ScoredBatch:
        """Score the records. While stable is unavailable, wait instead of rejecting any."""
        routes, hash_user = self._routes, UserHash(self._routes.salt)
        for_stable, for_candidate = split_records(records, routes, hash_user)
        stable = self._insist(routes.stable, for_stable)
        if routes.has_failed_over:
            candidate, unscored = self._insist(routes.candidate, for_candidate), []
        else:
            candidate = self.try_candidate(for_candidate)
            unscored = [problem.record for problem in candidate.problems]
        rescued = self._insist(routes.stable, unscored)
        return ScoredBatch(
            routes=routes, hash_user=hash_user, stable=stable, candidate=candidate, rescued=rescued
        )

    def try_candidate(self, records: list[Record], *, mirrored: bool = False) -> Share:
        """Score records on the candidate. After a second failed call, the rest count as failed."""
        share, parts, has_failed = Share(self._routes.candidate), _plan_calls(records), False
        while parts:
            part = parts.pop()
            try:
                parts += self._call(share, part, mirrored=mirrored)
            except ModelUnavailableError as error:
                parts.append(part)
                if has_failed:
                    share.fail([one for rest in parts for one in rest], error)
                    break
                has_failed = True
                # An outage that stable shares, as of the online store, is not the candidate's.
                self._wait_until_healthy(self._routes.stable)
        return share

    def _insist(self, revision: str, records: list[Record]) -> Share:
        """Score records on the revision of last resort, and isolate any that take it down."""
        share, parts, strikes = Share(revision), _plan_calls(records), Counter[int]()
        while parts:
            part = parts.pop()
            try:
                parts += self._call(share, part)
            except ModelUnavailableError as error:
                self._wait(error)
                is_strike = error.is_suspect and len(part) == 1
                self._wait_until_healthy(revision, REPLICA_CHECKS if is_strike else 1)
                strikes[id(part[0])] += is_strike
                if strikes[id(part[0])] == MAX_STRIKES:
                    share.fail(part, error)
                else:
                    size = ceil(len(part) / FAN_OUT) if error.is_suspect else len(part)
                    parts += [part[at : at + size] for at in range(0, len(part), size)]
        return share

    def _call(
        self, share: Share, part: list[Record], *, mirrored: bool = False
    ) -> list[list[Record]]:
        """Make one call, and return the calls that remain for these records."""
        if not share.revision:
            cause = "it has no stable revision yet"
            raise ModelUnavailableError(self._routes.deployment, cause, code="NoStableRevision")
        outputs = self._routes.outputs
        reply = self._models.score(share.revision, part, outputs=outputs, mirrored=mirrored)
        return [rest] if (rest := share.add(part, reply)) else []

    def _wait_until_healthy(self, revision: str, checks: int = 1) -> None:
        passed = 0
        while passed < checks:
            try:
                self._call(Share(revision), [])
            except ModelUnavailableError as error:
                self._wait(error)
                if error.is_suspect:  # other failures cannot cause a strike
                    passed = 0
            else:
                passed += 1


def _plan_calls(records: list[Record]) -> list[list[Record]]:
    """Return a stack of calls, whose top is the record that is timed."""
    return [part for part in (records[1:], records[:1]) if part]
