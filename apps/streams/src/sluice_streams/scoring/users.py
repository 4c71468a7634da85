"""Counts users for the gates, under the names and rules of `gateway/users.lua`.

A user counts once in each time slot until their first bad record, and then no more. One user's
burst of bad records is therefore one event. See docs/internals/statistics.md.
"""

from collections import Counter, deque
from collections.abc import Iterator

from sluice_streams.scoring.batch import FAILED, OK, REJECTED, ScoredBatch, Share
from sluice_streams.scoring.records import Record
from sluice_streams.scoring.routes import USER_CELLS

SLOT_MS = 5000
RECENT_RECORDS, DOMINANT_SHARE, MIN_DOMINANT_RECORDS = 1000, 0.2, 50
"""While one user has this share of the recent records, no gate can prove safety."""
_SEEN, _FAILED, _REJECTED = 1, 2, 4


class UserCounter:
    """The users of one attempt. Those whose hashes collide share their history."""

    def __init__(self) -> None:
        self._cells = bytearray(USER_CELLS)
        self._recent = deque[str](maxlen=RECENT_RECORDS)
        self._has_dominant = False
        self._slot = 0
        self._active: dict[int, int] = {}
        self._active_before: dict[int, int] = {}

    def count(self, batch: ScoredBatch, now: float) -> Counter[str]:
        """Return the increase of each counter."""
        gains, now_ms = Counter[str](), int(now * 1000)
        if (slot := now_ms // SLOT_MS) != self._slot:
            self._slot, self._active_before, self._active = slot, self._active, {}
        for role, share in (("stable", batch.stable), ("candidate", batch.candidate)):
            events = Counter[tuple[str, int, bool]]()
            for outcome, records in _group_by_outcome(share):
                users = [one.user for one in records if one.user]
                gains["named"] += len(users)
                gains["unnamed"] += len(records) - len(users)
                if not batch.routes.is_split:
                    gains["unsplit"] += len(records)
                    continue
                events[outcome, 0, True] += len(records) - len(users)
                events.update(self._enter(batch.hash_user(one), outcome, now_ms) for one in users)
            for event, times in events.items():
                gains.update({f"{role}_{name}": times for name in _list_counts(*event)})
        return gains + self._track_dominant(batch)

    def _track_dominant(self, batch: ScoredBatch) -> Counter[str]:
        """Return the change of the flag, which is a pair of counters so that each only grows."""
        users = [
            record.user
            for share in (batch.stable, batch.candidate)
            for _, records in _group_by_outcome(share)
            for record in records
        ]
        self._recent.extend(users[:: len(users) // RECENT_RECORDS + 1])
        most = max(Counter(filter(None, self._recent)).values(), default=0)
        had = self._has_dominant
        self._has_dominant = most >= max(MIN_DOMINANT_RECORDS, DOMINANT_SHARE * len(self._recent))
        return Counter(
            dominant_set=self._has_dominant > had, dominant_cleared=self._has_dominant < had
        )

    def _enter(self, user: int, outcome: str, now_ms: int) -> tuple[str, int, bool]:
        """Return the outcome, the user's history, and whether their slot is new."""
        slot = (now_ms + user % SLOT_MS) // SLOT_MS
        last = self._active.get(user) or self._active_before.get(user)
        self._active[user] = slot
        history = self._cells[user % USER_CELLS]
        flag = _FAILED if outcome == FAILED else _REJECTED if outcome == REJECTED else 0
        self._cells[user % USER_CELLS] = history | _SEEN | flag
        return outcome, history, last != slot


def _group_by_outcome(share: Share) -> Iterator[tuple[str, list[Record]]]:
    yield from ((OK, one.records) for one in share.results)
    for outcome in (REJECTED, FAILED):
        yield outcome, [one.record for one in share.problems if one.outcome == outcome]


def _list_counts(outcome: str, history: int, is_new_slot: bool) -> Iterator[str]:
    yield f"requests_{outcome}"
    if not history & _SEEN:
        yield "new"
    kinds = [("rejections", _REJECTED, REJECTED)]
    kinds += [] if outcome == REJECTED else [("errors", _FAILED, FAILED)]
    for kind, flag, bad in kinds:
        if not history & flag and (is_new_slot or outcome == bad):
            yield f"{kind}_total"
        if not history & flag and outcome == bad:
            yield f"{kind}_bad"
