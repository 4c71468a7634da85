"""Writes RolloutRuns, events and action results in the background.

The recorder has its own connections, so a rollback never waits for a record. Failed writes stay in
the buffer. A crash can lose the last seconds of a record, but never a decision.
"""

import contextlib
import hashlib
import json
import logging
from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from itertools import dropwhile, takewhile

from sluice_base.masking import hide_passwords
from sluice_base.times import format_micro_timestamp
from sluice_core.api.status import RegistryStatus
from sluice_core.controller.log import log_fields
from sluice_core.text import escape_controls, truncate_bytes
from sluice_core.types import Event
from sluice_kube.errors import (
    AlreadyExistsError,
    ClusterError,
    ConflictError,
    InvalidError,
    NotFoundError,
    retry_after,
)
from sluice_kube.interface import KubernetesApi, Plain
from sluice_kube.resources import (
    DEPLOYMENT_LABEL,
    EVENT,
    MANAGED_BY,
    MODEL_DEPLOYMENT,
    ROLLOUT_ACTION,
    ROLLOUT_RUN,
    Object,
    status_of,
)

from sluice_operator.controller.desired_spec import uses_templates
from sluice_operator.controller.journal import (
    MOST_PAGES,
    JournalEntry,
    chain_entries,
    entries_after,
    fits,
    format_end,
    is_full,
    split_at_limit,
)
from sluice_operator.controller.journal_blocks import append_block, compress
from sluice_operator.controller.model_names import name_model
from sluice_operator.controller.restore import dump_checkpoint
from sluice_operator.controller.state import PROOF, DeploymentState, ModelEvent, PendingWrites
from sluice_operator.controller.tracing import RunListener, ignore_run
from sluice_operator.controller.workqueue import Key
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.rollout.revision import run_name
from sluice_operator.rollout.status import Status

MOST_DECISIONS = 200
"""The maximum number of entries in a RolloutRun. Excess entries are dropped from the middle."""
MOST_CHARACTERS = 524_288
"""The maximum size of the entries as JSON. With many gates, fewer entries fit in an object."""
FIRST_DECISIONS = 20
RETRY_SECONDS = 2.0
NOTE_BYTES = 1024
"""The UTF-8 size limit of an Event's note.

Source: k8s.io/kubernetes pkg/apis/core/validation/events.go
"""
PAGE_LABEL = "sluice.dev/page"
"""The label that distinguishes journal pages from other RolloutRuns."""
STEP = "StepStarted"
"""The reason of the event for a started step."""

_log = logging.getLogger(__name__)


class RunRecorder:
    """Writes the records of all deployments of one process."""

    def __init__(
        self,
        cluster: KubernetesApi,
        store: ObjectCache,
        find_state: Callable[[Key], DeploymentState | None],
        identity: str = "sluice-operator",
        announce: Callable[[Status, Event], None] | None = None,
    ) -> None:
        """Without `announce`, events are created as objects that `kubectl describe` shows."""
        self.on_run: RunListener = ignore_run
        self.audit: RunListener = ignore_run
        self._announce = announce
        self._cluster = cluster
        self._store = store
        self._find_state = find_state
        self._identity = identity

    def write(self, key: Key) -> float | None:
        """Flush a deployment's buffer. Return the seconds until a retry, or None when done."""
        state = self._find_state(key)
        body = self._store.get(MODEL_DEPLOYMENT, *key)
        if state is None or body is None:
            return None
        writes = state.buffer.take_all()
        try:
            with _left_out(key, "the record of a rollout attempt"):
                self._write_runs(state, body, writes)
            while writes.actions:
                with _left_out(key, "the result of an action"):
                    self._finish_action(*writes.actions[0])
                del writes.actions[0]
            while writes.events:
                alike = mergeable_events(writes.events)
                with _left_out(key, "an event"):
                    self._create_event(state.status, body, merge_events(alike))
                del writes.events[: len(alike)]
        except ClusterError as error:
            state.buffer.requeue(writes)
            _log.info(
                "%s/%s: cannot write the rollout record, will retry: %s",
                *key,
                error,
                extra=log_fields(key),
            )
            return max(RETRY_SECONDS, retry_after(error))
        return None

    def _write_runs(self, state: DeploymentState, body: Object, writes: PendingWrites) -> None:
        """Write each RolloutRun that has pending changes."""
        status = state.status
        attempts = {attempt for attempt, _ in writes.decisions} | writes.outcomes.keys()
        if writes.checkpoint and (status.evidence_revision or status.follow_up):
            attempts.add(status.attempt)
        for attempt in sorted(attempts - {0}):
            self._write_run(state, body, writes, attempt)
            writes.decisions = [entry for entry in writes.decisions if entry[0] != attempt]
            writes.outcomes.pop(attempt, None)
            writes.journal = [line for line in writes.journal if line.attempt != attempt]
        writes.checkpoint = False
        # the remaining journal entries wait for the next write
        state.buffer.requeue(PendingWrites(journal=writes.journal))
        writes.journal = []

    def _write_run(
        self, state: DeploymentState, body: Object, writes: PendingWrites, attempt: int
    ) -> None:
        status = state.status
        run = state.runs.get(attempt) or self._run(state, body, attempt)
        shown = _merged(status_of(run), writes, attempt)
        if attempt == status.attempt:
            kept = state.spec if uses_templates(body) else None
            shown |= {"checkpoint": dump_checkpoint(status, kept)}
        lines = [line for line in writes.journal if line.attempt == attempt]
        lines = entries_after(lines, shown.get("journalEnd", ""))
        last_line, state.last_line = state.last_line if attempt in state.runs else b"", b""
        lines = _select_writable(state, shown, lines, last_line)
        try:
            shown = self._append_journal(run, shown, lines, last_line) if lines else shown
            written = self._cluster.replace_status(ROLLOUT_RUN, {**run, "status": shown})
        except (ConflictError, NotFoundError):
            state.runs.pop(attempt, None)
            raise
        state.runs = {attempt: written}
        state.last_line = lines[-1].text if lines else last_line
        state.encoder.is_full = is_full(shown.get("journal", ""))
        state.has_journal_gap &= not lines
        self.on_run(run, written)
        self.audit(run, written)

    def _append_journal(
        self, run: Object, shown: Plain, lines: Sequence[JournalEntry], last_line: bytes
    ) -> Plain:
        """Return the status with entries added to its journal, rotating the journal if full."""
        journal = shown.get("journal", "")
        last, first = split_at_limit(journal, lines)
        if last:
            journal = append_block(journal, compress([line.text for line in last], last_line))
            last_line = last[-1].text
        if first:
            shown = self._rotate_journal(run, shown, journal)
            journal = compress([line.text for line in first])
        since = first[0].at if first else shown.get("journalSince", lines[0].at)
        return shown | {
            "journal": journal,
            "journalSince": since,
            "journalUntil": lines[-1].at,
            "journalEnd": format_end(lines[-1]),
        }

    def _rotate_journal(self, run: Object, shown: Plain, journal: str) -> Plain:
        """Move a journal to its own page, and delete the oldest pages above the limit.

        Pages after the attempt's end have their own limit, because scoring writes them for a year.
        """
        pages = list(shown.get("pages", ()))
        number = pages[-1]["number"] + 1 if pages else 1
        since, until = shown["journalSince"], shown["journalUntil"]
        namespace, name = run["metadata"]["namespace"], run["metadata"]["name"]
        try:
            page = self._cluster.create(ROLLOUT_RUN, journal_page_object(run, number))
        except (
            AlreadyExistsError
        ) as error:  # created earlier, but the response was lost or a later step failed
            found = self._cluster.get(ROLLOUT_RUN, namespace, page_name(name, number))
            if found is None:
                raise ConflictError(str(error)) from error
            page = found
        status = {"journal": journal, "journalSince": since, "journalUntil": until}
        self._cluster.replace_status(ROLLOUT_RUN, {**page, "status": status})
        pages.append({"number": number, "since": since})
        count = sum(one["since"] <= shown.get("endedAt", until) for one in pages)
        expired = pages[:count][:-MOST_PAGES] + pages[count:][:-MOST_PAGES]
        for old in expired:
            self._cluster.delete(ROLLOUT_RUN, namespace, page_name(name, old["number"]))
        return shown | {"pages": [one for one in pages if one not in expired]}

    def _run(self, state: DeploymentState, body: Object, attempt: int) -> Object:
        """Get or create the RolloutRun of an attempt, and delete the one past the history limit."""
        namespace, name = body["metadata"]["namespace"], body["metadata"]["name"]
        try:
            made = self._cluster.create(
                ROLLOUT_RUN, rollout_run_object(body, state.status, attempt, state.registry)
            )
        except AlreadyExistsError:
            found = self._cluster.get(ROLLOUT_RUN, namespace, run_name(name, attempt))
            if found is None:
                raise
            return found
        limit = state.spec.revision_history_limit if state.spec else 10
        if attempt > limit:
            self._cluster.delete(ROLLOUT_RUN, namespace, run_name(name, attempt - limit))
        return made

    def _create_event(self, status: Status, body: Object, event: Event) -> None:
        if self._announce is not None:
            self._announce(status, event)
            return
        with contextlib.suppress(AlreadyExistsError):  # an earlier response was lost
            self._cluster.create(EVENT, event_object(body, event, self._identity))

    def _finish_action(self, action: Object, result: Plain) -> None:
        """Write the result to the action's status, unless the action was deleted."""
        try:
            self._cluster.replace_status(ROLLOUT_ACTION, {**action, "status": result})
        except NotFoundError:
            return
        except ConflictError:
            metadata = action["metadata"]
            newest = self._cluster.get(ROLLOUT_ACTION, metadata["namespace"], metadata["name"])
            if newest is not None and newest["metadata"]["uid"] == metadata["uid"]:
                self._cluster.replace_status(ROLLOUT_ACTION, {**newest, "status": result})


@contextlib.contextmanager
def _left_out(key: Key, what: str) -> Iterator[None]:
    """Log and skip a write that the API server rejects as invalid, so later writes proceed."""
    try:
        yield
    except InvalidError as error:
        _log.error(
            "%s/%s: dropped %s, which the API server rejected: %s",
            *key,
            what,
            error,
            extra=log_fields(key),
        )


def _select_writable(
    state: DeploymentState, shown: Plain, lines: Sequence[JournalEntry], last_line: bytes
) -> list[JournalEntry]:
    """Leave a gap in a journal that would be too long, so that the rest of the record is saved."""
    usable = dropwhile(lambda line: state.has_journal_gap and not line.begins, lines)
    kept = list(chain_entries(usable, shown.get("journalEnd", "")))
    if not fits(shown.get("journal", ""), kept, last_line):
        _log.warning(
            "%s: the gates' evidence is too large for the journal, so a replay will have a gap;"
            " use fewer segment columns",
            state.status.deployment,
        )
        state.has_journal_gap, kept = True, []
    if state.has_journal_gap and not kept:
        state.encoder.reset()
    return kept


def _merged(before: Plain, writes: PendingWrites, attempt: int) -> Plain:
    """Return the status with the new writes, and count the entries dropped from its middle."""
    entries = [
        *before.get("decisions", ()),
        *(e for number, e in writes.decisions if number == attempt),
    ]
    shown = dict(before)
    if (more := _entries_to_omit(entries)) > 0:
        shown["omitted"] = before.get("omitted", 0) + more
        entries = entries[:FIRST_DECISIONS] + entries[FIRST_DECISIONS + more :]
    shown["decisions"] = entries
    if entries:
        shown["startedAt"] = entries[0]["at"]
    return shown | writes.outcomes.get(attempt, {})


def _entries_to_omit(entries: Sequence[Plain]) -> int:
    """Return how many entries to drop after the first `FIRST_DECISIONS`."""
    more = max(len(entries) - MOST_DECISIONS, 0)
    lengths = [len(json.dumps(entry)) for entry in entries]
    rest = sum(lengths) - sum(lengths[FIRST_DECISIONS : FIRST_DECISIONS + more])
    while rest > MOST_CHARACTERS and FIRST_DECISIONS + more < len(entries) - 1:
        rest -= lengths[FIRST_DECISIONS + more]
        more += 1
    return more


def mergeable_events(events: Sequence[Event]) -> list[Event]:
    """Return the first event and the following events that can be merged with it.

    Events merge if they have the same reason, or are a step and the safe verdicts that started it.
    They must also fit into one note, which would otherwise lose the last ones.
    """
    first = events[0]
    alike, count = list(takewhile(lambda event: _is_told_with(first, event), events)), 1
    while count < len(alike) and _fits_note(merge_events(alike[: count + 1])):
        count += 1
    return alike[:count]


def _fits_note(event: Event) -> bool:
    return len(escape_controls(event.message).encode()) <= NOTE_BYTES


def _is_told_with(first: Event, other: Event) -> bool:
    reasons = {first.reason, other.reason}
    return first.warning == other.warning and (len(reasons) == 1 or reasons == {PROOF, STEP})


def merge_events(events: Sequence[Event]) -> Event:
    """Merge events into one. If one of them is a step event, its reason is used."""
    step = next((event for event in events if event.reason == STEP), events[0])
    models = [f"{one.model}: " if isinstance(one, ModelEvent) else "" for one in events]
    # The first event's model is named only once.
    prefixes = [models[0], *("" if one == models[0] else one for one in models[1:])]
    message = "; ".join(prefix + one.message for prefix, one in zip(prefixes, events, strict=True))
    return Event(at=events[0].at, reason=step.reason, message=message, warning=events[0].warning)


def build_owner_reference(body: Object) -> Plain:
    """Return the owner reference that makes Kubernetes delete an object with its deployment."""
    return {
        "apiVersion": MODEL_DEPLOYMENT.api_version,
        "kind": MODEL_DEPLOYMENT.kind,
        "name": body["metadata"]["name"],
        "uid": body["metadata"]["uid"],
        "controller": True,
    }


def rollout_run_object(
    body: Object, status: Status, attempt: int, registry: RegistryStatus | None = None
) -> Plain:
    """Build a RolloutRun without a status."""
    judged = status.judged_revision if attempt == status.attempt else None
    past = next((a.revision for a in status.history if a.number == attempt), None)
    revision = judged or past or status.stable
    metadata = body["metadata"]
    spec: Plain = {"deployment": metadata["name"], "attempt": attempt}
    if revision is not None:
        spec |= {"revision": revision.name, "uri": revision.uri, "digest": revision.digest}
        spec["model"] = name_model(revision, registry)
    if status.stable is not None and status.stable != revision:
        spec["stable"] = status.stable.name
    return {
        "apiVersion": ROLLOUT_RUN.api_version,
        "kind": ROLLOUT_RUN.kind,
        "metadata": {
            "name": run_name(metadata["name"], attempt),
            "namespace": metadata["namespace"],
            "labels": MANAGED_BY | {DEPLOYMENT_LABEL: metadata["name"]},
            "ownerReferences": [build_owner_reference(body)],
        },
        "spec": spec,
    }


def page_name(run: str, number: int) -> str:
    """Return the name of a journal page of a RolloutRun."""
    return f"{run}-page-{number}"


def journal_page_object(run: Object, number: int) -> Plain:
    """Build a journal page without a status. Kubernetes deletes it with its RolloutRun."""
    metadata = run["metadata"]
    return {
        "apiVersion": ROLLOUT_RUN.api_version,
        "kind": ROLLOUT_RUN.kind,
        "metadata": {
            "name": page_name(metadata["name"], number),
            "namespace": metadata["namespace"],
            "labels": {**metadata["labels"], PAGE_LABEL: str(number)},
            "ownerReferences": [
                {
                    "apiVersion": ROLLOUT_RUN.api_version,
                    "kind": ROLLOUT_RUN.kind,
                    "name": metadata["name"],
                    "uid": metadata["uid"],
                }
            ],
        },
        "spec": {**run["spec"], "page": number},
    }


def event_object(body: Object, event: Event, identity: str) -> Plain:
    """Build an `events.k8s.io/v1` Event for the deployment, which `kubectl describe` shows."""
    metadata = body["metadata"]
    moment = format_micro_timestamp(event.at)
    told = f"{metadata['uid']}{moment}{event.reason}{event.message}"
    digest = hashlib.sha256(told.encode()).hexdigest()
    return {
        "apiVersion": EVENT.api_version,
        "kind": EVENT.kind,
        "metadata": {
            # names sort by time, because `kubectl describe` ignores eventTime
            "name": f"{metadata['name']}.{_number(event.at):x}{digest[:6]}",
            "namespace": metadata["namespace"],
        },
        "eventTime": moment,
        "reportingController": "sluice.dev/operator",
        "reportingInstance": identity[:128],
        "action": event.reason,
        "reason": event.reason,
        "type": "Warning" if event.warning else "Normal",
        "note": truncate_bytes(escape_controls(hide_passwords(event.message)), NOTE_BYTES),
        "regarding": {
            "apiVersion": MODEL_DEPLOYMENT.api_version,
            "kind": MODEL_DEPLOYMENT.kind,
            "name": metadata["name"],
            "namespace": metadata["namespace"],
            "uid": metadata["uid"],
        },
    }


def _number(moment: datetime) -> int:
    """Return microseconds since 1970. The number of hex digits is constant until 2112."""
    return round(moment.timestamp() * 1_000_000)
