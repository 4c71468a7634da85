"""Carries a model's trainers between the audit log and stage statements.

A statement is all that reaches the next stage through GitOps, and its signature prevents the user
who promotes the model from changing the names.
"""

import logging
from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import dataclass, field
from datetime import datetime

from sluice_core.api.attestation import AttestationType
from sluice_core.api.governance import GovernancePolicy, KeyUse
from sluice_core.governance.evidence import select_signers
from sluice_core.signing.errors import SigningError
from sluice_core.signing.stage import StageClaim, parse_statement
from sluice_kube.errors import SluiceError
from sluice_kube.resources import MODEL_ATTESTATION, Object, namespace_of
from sluice_ledger.audit.trainers import build_stated_event, list_trainers, read_origin
from sluice_ledger.errors import LedgerError

from sluice_operator.controller.audit.sender import OpenLedger
from sluice_operator.kube.cache import ObjectCache

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class StageTrainers:
    """Reads and records trainers. Without a ledger, it knows only those in statements."""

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
