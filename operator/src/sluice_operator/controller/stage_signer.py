"""Keeps a signed statement in the RolloutRun of each finished attempt in a stage.

Only the operator writes that status and holds the key. A namespace is a stage only if its
GovernancePolicy specifies one. Signing is separate from reconciling, so no rollback waits for it.
"""

import logging
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from pathlib import Path

from sluice_base.times import format_micro_timestamp
from sluice_core.api.attestation import AttestationType
from sluice_core.api.governance import GovernancePolicy, KeyUse
from sluice_core.api.rolloutrun import RunStatus
from sluice_core.controller.log import log_fields
from sluice_core.governance.evidence import select_signers
from sluice_core.signing.keys import PrivateKey, SigningError
from sluice_core.signing.stage import (
    VALIDITY,
    StageClaim,
    StageOutcome,
    parse_statement,
    sign_claim,
)
from sluice_core.text import format_message
from sluice_kube.errors import SluiceError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import (
    GOVERNANCE_POLICY,
    MODEL_ATTESTATION,
    ROLLOUT_RUN,
    Object,
    namespace_of,
)
from sluice_ledger.audit.trainers import build_stated_event, list_trainers, read_origin
from sluice_ledger.errors import LedgerError

from sluice_operator.controller.audit.sender import OpenLedger
from sluice_operator.controller.governance_objects import GovernanceObjects
from sluice_operator.controller.stage_claims import Standing, judge_attempt, list_standings
from sluice_operator.controller.state import DeploymentState
from sluice_operator.controller.workqueue import Key
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.rollout.revision import run_name

SWEEP_SECONDS = 2.0
SHORTEST_RENEWAL, LONGEST_RENEWAL = timedelta(seconds=2), timedelta(hours=1)
"""A statement is signed again whenever its age has grown by a quarter, within these limits."""
NO_KEY = "the operator has no stage key; set the Helm value stageKey.existingSecret"

_Governed = tuple[Key, DeploymentState, GovernancePolicy]
_log = logging.getLogger(__name__)


@dataclass(slots=True)
class StageTrainers:
    """Reads and records trainers. Without a ledger, it knows only those in statements.

    A statement is all that reaches the next stage through GitOps, and its signature prevents the
    user who promotes the model from changing the names.
    """

    store: ObjectCache
    open_ledger: OpenLedger | None
    _recorded: dict[str, set[object]] = field(default_factory=dict)
    """For each namespace, the attestations that were handled, with the keys at that time."""

    def find(
        self, namespace: str, digest: str, policy: GovernancePolicy, now: datetime
    ) -> tuple[str, ...]:
        """Return the trainers in the log and in the statements of earlier stages.

        Raises:
            LedgerError: The log cannot be read.
        """
        names: list[str] = []
        if self.open_ledger:
            with closing(self.open_ledger(namespace)) as ledger:
                names += list_trainers(read_origin(ledger, digest))
        for body in self._list_statements(namespace):
            if body["spec"].get("digest") == digest and (claim := _verify(body, policy, now)):
                names += claim.trainers
        return tuple(dict.fromkeys(names))

    def record(self, namespace: str, policy: GovernancePolicy, now: datetime) -> None:
        """Add the trainers of new authentic statements to the log. A later call retries."""
        present = {
            (one["metadata"]["uid"], one["metadata"]["resourceVersion"], policy.spec.keys): one
            for one in self._list_statements(namespace)
        }
        known = self._recorded.get(namespace, set())
        try:
            for body in (one for version, one in present.items() if version not in known):
                if (claim := _verify(body, policy, now)) and claim.trainers:
                    self._append(namespace, body["spec"]["digest"], claim)
        except (LedgerError, SluiceError) as error:  # the audit writer reports an outage
            _log.debug("%s: cannot record the trainers, will retry: %s", namespace, error)
        else:
            self._recorded[namespace] = set(present)

    def _append(self, namespace: str, digest: str, claim: StageClaim) -> None:
        if self.open_ledger is None:
            return
        with closing(self.open_ledger(namespace)) as ledger:
            known = list_trainers(read_origin(ledger, digest))
            ledger.in_namespace(namespace).append_audit(
                build_stated_event(digest, name, claim.stage, claim.ended_at)
                for name in claim.trainers
                if name not in known
            )

    def _list_statements(self, namespace: str) -> Iterator[Object]:
        for body in self.store.all(MODEL_ATTESTATION):
            is_stage = (body.get("spec") or {}).get("type") == AttestationType.STAGE
            if is_stage and namespace_of(body) == namespace:
                yield body


def _verify(body: Object, policy: GovernancePolicy, now: datetime) -> StageClaim | None:
    with suppress(SigningError, KeyError):  # the clearance reports an invalid attestation
        statement = parse_statement(body["spec"]["content"])
        signers = select_signers(policy.spec.keys, KeyUse.STAGE, [], statement.claim.stage)
        statement.find_signer(body["spec"]["digest"], signers, now)
        return statement.claim
    return None


@dataclass(frozen=True, slots=True, kw_only=True)
class _Task:
    """Everything that determines a statement, except the time and the record."""

    key: Key
    uid: str
    stage: str
    policy: str
    standing: Standing
    rules: GovernancePolicy = field(compare=False)


@dataclass(slots=True, kw_only=True)
class StageSigner:
    """Signs the statements of all deployments of one process."""

    cluster: KubernetesApi
    store: ObjectCache
    list_states: Callable[[], Mapping[Key, DeploymentState]]
    clock: Callable[[], datetime]
    key_file: Path | None
    """Read before signing, so that a new key applies without a restart."""
    open_ledger: OpenLedger | None = None
    _trainers: StageTrainers = field(init=False)
    _objects: GovernanceObjects = field(init=False)
    _due: dict[_Task, datetime] = field(default_factory=dict)
    _key_id: str = ""
    """The ID of the key in the last sweep, or why there was none."""

    def __post_init__(self) -> None:
        self._objects = GovernanceObjects(self.store)
        self._trainers = StageTrainers(self.store, self.open_ledger)

    def start(self, stop: threading.Event) -> None:
        """Sweep in a thread until `stop` is set."""

        def run() -> None:
            while not stop.wait(SWEEP_SECONDS):
                self.sweep()

        threading.Thread(target=run, name="stage-signer", daemon=True).start()

    def sweep(self) -> None:
        """Write the statements that are new, changed or due, and record inherited trainers."""
        try:
            governed = list(self._list_governed())
            self._sign_due(governed)
            for namespace, policy in {key[0]: policy for key, _, policy in governed}.items():
                self._trainers.record(namespace, policy, self.clock())
        except Exception:  # noqa: BLE001 - rollouts must continue, and the next sweep may succeed
            _log.exception("Unexpected error while signing stage statements")

    def _sign_due(self, governed: Iterable[_Governed]) -> None:
        now = self.clock()
        tasks = [
            task
            for task in self._list_tasks(governed)
            if now < (task.standing.until or now) + VALIDITY
        ]
        signer = self._read_key() if tasks else ""
        self._due = {task: self._due.get(task, now) for task in tasks}
        for task in (one for one in tasks if self._due[one] <= now):
            try:
                is_written = self._write(task, signer, now)
            except (SluiceError, LedgerError, ValueError) as error:
                text = "%s/%s: cannot write the stage statement, will retry: %s"
                _log.info(text, *task.key, error, extra=log_fields(task.key))
                continue
            wait = min(max((now - task.standing.since) / 4, SHORTEST_RENEWAL), LONGEST_RENEWAL)
            self._due[task] = now + (VALIDITY if is_written and task.standing.until else wait)

    def _list_governed(self) -> Iterator[_Governed]:
        states = self.list_states() if self.store.all(GOVERNANCE_POLICY) else {}
        for key, state in states.items():
            policy, *others = self._objects.list_policies(key) or (None,)
            if not others and isinstance(policy, GovernancePolicy):
                yield key, state, policy

    def _list_tasks(self, governed: Iterable[_Governed]) -> Iterator[_Task]:
        for key, state, policy in governed:
            if not policy.spec.stage:
                continue
            for standing in list_standings(state.saved):
                yield _Task(
                    key=key,
                    uid=state.uid,
                    stage=policy.spec.stage,
                    policy=policy.metadata.name,
                    standing=standing,
                    rules=policy,
                )

    def _read_key(self) -> PrivateKey | str:
        """Return the key, or why there is none. After a change, every statement is due."""
        try:
            signer = PrivateKey.read(self.key_file) if self.key_file else NO_KEY
        except SigningError as error:
            signer = str(error)
        key_id = signer if isinstance(signer, str) else signer.public.id
        if key_id != self._key_id:
            self._key_id, self._due = key_id, {}
            if isinstance(signer, str):
                _log.warning("Cannot sign stage statements: %s", signer)
        return signer

    def _find_trainers(self, task: _Task, result: object, now: datetime) -> tuple[str, ...]:
        """Return the trainers. A result that qualifies no model does not wait for the log."""
        if result not in {StageOutcome.PASSED, StageOutcome.FIRST_MODEL}:
            return ()
        digest = task.standing.attempt.revision.digest
        return self._trainers.find(task.key[0], digest, task.rules, now)

    def _write(self, task: _Task, signer: PrivateKey | str, now: datetime) -> bool:
        """Write one statement. Return False if the record does not have the attempt's outcome."""
        (namespace, name), standing = task.key, task.standing
        attempt = standing.attempt
        run = self.cluster.get(ROLLOUT_RUN, namespace, run_name(name, attempt.number))
        shown = dict((run or {}).get("status") or {})
        if run is None or shown.get("endedAt") != format_micro_timestamp(attempt.ended_at):
            return False
        record = RunStatus.model_validate(shown)
        if record.promotion and not record.promotion.policy_digest:  # it predates the policy
            record = record.model_copy(update={"promotion": None})
        findings = judge_attempt(standing, record)
        if findings is None:
            return True
        # Without a key, the earlier statement is removed, because it may no longer be true.
        kept = {part: shown[part] for part in shown.keys() - {"statement", "statementError"}}
        if isinstance(signer, str):
            kept["statementError"] = format_message(signer)
        else:
            claim = StageClaim.model_validate(
                {
                    "stage": task.stage,
                    "policy": task.policy,
                    "namespace": namespace,
                    "deployment": name,
                    "attempt": attempt.number,
                    "soak_seconds": int(standing.measure_soak(now).total_seconds()),
                    "ended_at": attempt.ended_at,
                    "signed_at": now,
                    "expires": (standing.until or now) + VALIDITY,
                    "trainers": self._find_trainers(task, findings["result"], now),
                    **findings,
                }
            )
            kept["statement"] = sign_claim(attempt.revision.digest, claim, signer)
        if kept != shown:
            self.cluster.replace_status(ROLLOUT_RUN, {**run, "status": kept})
        return True
