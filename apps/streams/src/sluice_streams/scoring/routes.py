"""Derives the routes from a deployment's status, and assigns records to revisions."""

from collections.abc import Iterable
from dataclasses import dataclass
from hashlib import blake2b

import orjson

from sluice_streams.deployment import Deployment
from sluice_streams.scoring.records import Record

ALL_TRAFFIC = 100
USER_CELLS = 2**20
"""The low bits of a user's hash select their history, and the others their revision."""
_MASK = 2**64 - 1
_FNV_OFFSET, _FNV_PRIME = 0xCBF29CE484222325, 0x100000001B3


@dataclass(frozen=True, slots=True, kw_only=True)
class Routes:
    """Which revisions score records."""

    deployment: str
    stable: str = ""
    """Scores what the candidate does not. Empty until the first revision is ready."""
    candidate: str = ""
    weight: int = 0
    mirror: int = 0
    epoch: int = 0
    attempt: int = 0
    has_failed_over: bool = False
    """Whether the candidate scores everything, because stable is unavailable."""
    outputs: str = ""
    """`spec.outputs` as JSON."""

    @property
    def salt(self) -> bytes:
        """Makes each candidate get different users. It is the gateway's salt."""
        return f"{self.deployment}/{self.candidate}/".encode()

    @property
    def is_split(self) -> bool:
        """Whether both revisions have a share."""
        return 0 < self.weight < ALL_TRAFFIC

    def withdraws(self, before: "Routes") -> bool:
        """Return whether the earlier routes gave a revision records that it must not have now."""
        has_promoted = self.stable == before.candidate
        has_kept = self.candidate == before.candidate and self.weight >= before.weight
        if before.weight and not (has_kept or has_promoted):
            return True
        return self.stable != before.stable and not has_promoted


def find_routes(name: str, deployment: Deployment, *, is_stale: bool) -> Routes:
    """Return the desired routes. Stale ones may have missed a rollback, so they have no weight."""
    status = deployment.status
    candidate = status.candidate.name if status.candidate else ""
    is_usable = bool(candidate) and not is_stale
    weight = status.traffic.desired_weight if is_usable else 0
    has_failed_over = bool(weight and status.pause and status.pause.reason == "StableAway")
    outputs = orjson.dumps(deployment.outputs.to_dict()).decode() if deployment.outputs else ""
    if status.governance and status.governance.settings:
        outputs = status.governance.settings.outputs_by_revision or outputs
    return Routes(
        deployment=name,
        stable=status.stable.name if status.stable else "",
        candidate=candidate,
        weight=ALL_TRAFFIC if has_failed_over else weight,
        mirror=status.traffic.mirror_percent if is_usable else 0,
        epoch=status.traffic.epoch,
        attempt=status.attempt,
        has_failed_over=has_failed_over,
        outputs=outputs,
    )


class UserHash:
    """The hash of `gateway/users.lua`, so that a user has one revision over HTTP and Kafka."""

    def __init__(self, salt: bytes) -> None:
        self._start = _extend_fnv(_FNV_OFFSET, salt)
        self._known: dict[str, int] = {}

    def __call__(self, user: str) -> int:
        """Return 52 bits of FNV-1a, mixed by the finalizer of SplitMix64."""
        if (known := self._known.get(user)) is None:
            value = _extend_fnv(self._start, user.encode(errors="surrogateescape"))
            value = (value ^ value >> 30) * 0xBF58476D1CE4E5B9 & _MASK
            value = (value ^ value >> 27) * 0x94D049BB133111EB & _MASK
            known = self._known[user] = (value ^ value >> 31) >> 12
        return known


def split_records(
    records: list[Record], routes: Routes, hash_user: UserHash
) -> tuple[list[Record], list[Record]]:
    """Return the records of stable and of the candidate. A replay gives the same assignment."""
    if not routes.is_split:
        return ([], records) if routes.weight else (records, [])
    shares: tuple[list[Record], list[Record]] = ([], [])
    salt = routes.salt
    for one in records:
        drawn = hash_user(one.user) // USER_CELLS if one.user else _hash_id(salt, one.request_id)
        shares[drawn % ALL_TRAFFIC < routes.weight].append(one)
    return shares


def select_mirrored(records: Iterable[Record], routes: Routes) -> list[Record]:
    """Return the records that the shadow receives."""
    salt, percent = routes.salt + b"mirror/", routes.mirror
    if percent == ALL_TRAFFIC:
        return list(records)
    return [one for one in records if _hash_id(salt, one.request_id) % ALL_TRAFFIC < percent]


def _hash_id(salt: bytes, request_id: str) -> int:
    return int.from_bytes(blake2b(salt + request_id.encode(), digest_size=8).digest())


def _extend_fnv(value: int, data: bytes) -> int:
    for byte in data:
        value = (value ^ byte) * _FNV_PRIME & _MASK
    return value
