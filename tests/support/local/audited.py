"""The simulated local controller with an audit log that can fail, and a process that can die."""

from collections.abc import Callable, Iterable
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from sluice_core.api.v1alpha1 import ModelDeployment
from sluice_core.governance import compute_policy_digest
from sluice_core.phase import Phase
from sluice_kube.resources import MODEL_APPROVAL, Object
from sluice_ledger.audit import AuditEntry, AuditEvent, AuditKind, AuditQuery, list_entries
from sluice_ledger.errors import StoreError
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.local_mode.controller import Controller
from sluice_operator.simulation.behaviour import Behaviour

from support.local.simulated import HEALTHY, NAME, SimulatedLaptop, uri, wanted
from support.rollout.clearance import GOVERNANCE, approval_body, digest_of


def pinned(version: str, **changes: Any) -> ModelDeployment:
    """A deployment of a version with its digest, an owner and a purpose."""
    model = {"uri": uri(version), "digest": digest_of(version)}
    return wanted(version, **{"model": model, "governance": GOVERNANCE} | changes)


class _PromptController(Controller):
    """Sends events after each pass, like the writer's threads while the log is fast."""

    def _reconcile(self, key) -> float | None:
        wait = super()._reconcile(key)
        self.audit.run_once()
        return wait


class _WatchedLedger(SqliteLedger):
    laptop: "AuditedLaptop"

    def append_audit(self, events: Iterable[AuditEvent], writer: str = "direct") -> int:
        self.laptop.on_write()
        new = super().append_audit(events, writer)
        self.laptop.on_write()
        return new

    def read_audit(self, query: AuditQuery, cursor: int = 0) -> Any:
        self.laptop.on_read()
        return super().read_audit(query, cursor)


def fail() -> None:
    raise StoreError("the ledger is unavailable")


@dataclass(kw_only=True)
class AuditedLaptop(SimulatedLaptop):
    on_write: Callable[[], None] = lambda: None
    """Called before and after each append."""
    on_read: Callable[[], None] = lambda: None
    has_log: bool = True

    @property
    def ledger_file(self) -> Path:
        return self.home.root / "ledger.db"

    def restart(self) -> None:
        self.controller = _PromptController(
            self.home,
            self.world.clients,
            self.hear,
            clock=lambda: self.seconds,
            open_ledger=self._open_ledger if self.has_log else None,
        )

    def _open_ledger(self, _namespace: str) -> SqliteLedger:
        ledger = _WatchedLedger(self.ledger_file, self._read_clock)
        ledger.laptop = self
        return ledger

    def _read_clock(self) -> float:
        return self.now.timestamp()

    def look(self) -> None:
        super().look()
        self.controller.audit.run_once()

    def set_available(self, *, is_available: bool) -> None:
        self.on_write = self.on_read = (lambda: None) if is_available else fail

    def deploy(self, version: str, behaviour: Behaviour = HEALTHY, **changes: Any) -> Self:
        self.world.behaviours[uri(version)] = behaviour
        self.home.apply(pinned(version, **changes))
        return self

    def until_stable(self, version: str) -> Self:
        self.run(0.5).until(Phase.HEALTHY)
        assert self.status.stable is not None
        assert self.status.stable.uri == uri(version)
        return self

    def decide(
        self, version: str, by: str, role: str | None, decision: str = "Approve", **spec: Any
    ) -> Object:
        """Store a ModelApproval for the rollout policy that is applied."""
        policy = compute_policy_digest(self.home.in_force(self.home.wanted(NAME).spec))
        body = approval_body((digest_of(version), policy), by, role, decision, **spec)
        return self.home.objects.create(MODEL_APPROVAL, body)

    def read_log(self, *kinds: AuditKind) -> list[AuditEntry]:
        with closing(SqliteLedger(self.ledger_file)) as ledger:
            return list(list_entries(ledger, AuditQuery(kinds=kinds)))
