"""The review queue of a deployment, one row at a time."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from threading import Lock
from typing import Annotated, Any, Final

from fastapi import APIRouter, Depends, Response
from sluice.services.messages.notices import Listener, listen
from sluice.services.review.labelling import (
    CONFLICTS,
    LABEL_REVIEWS,
    READ_REVIEWS,
    Labeller,
    Position,
    ReviewRow,
    open_namespace_queue,
)
from sluice.services.review.queue import ReviewQueue
from sluice.services.rollouts.status import open_rollouts

from sluice_console.problems import Problem, try_backend
from sluice_console.rendering import build_link
from sluice_console.visit import CurrentVisit, Visit

router = APIRouter()
_MAX_SHOWN: Final = 500


@dataclass(frozen=True, slots=True, kw_only=True)
class Desk:
    """The queue that a user may read, and the page that shows it."""

    name: str
    open_queue: Callable[[], AbstractContextManager[ReviewQueue]]
    path: tuple[str, ...] = ()
    namespace: str = ""
    """Empty for the page of `sluice review label`, which has no other screens."""
    denial: str = ""
    """Why the user may not submit labels."""
    command: str = ""
    on_saved: Callable[[str], None] = lambda _: None


class _ShownRows:
    """The rows that browsers were shown last, because newer rows may evict them from the queue."""

    def __init__(self) -> None:
        self._rows: dict[tuple[object, ...], ReviewRow] = {}
        self._lock = Lock()

    def add(self, visit: Visit, desk: Desk, key: str, row: ReviewRow) -> None:
        with self._lock:
            self._rows[visit.csrf_token, desk.path, key] = row
            if len(self._rows) > _MAX_SHOWN:
                del self._rows[next(iter(self._rows))]

    def get(self, visit: Visit, desk: Desk, key: str) -> ReviewRow | None:
        return self._rows.get((visit.csrf_token, desk.path, key))


_SHOWN: Final = _ShownRows()


def open_desk(visit: CurrentVisit, namespace: str, name: str) -> Desk:
    """Check the user's rights on a deployment's queue."""
    target = visit.require(READ_REVIEWS, namespace, name)
    if visit.request.method == "POST":
        visit.require(LABEL_REVIEWS, namespace, name)
    open_rollouts(target).find(name)
    return Desk(
        name=name,
        open_queue=partial(open_namespace_queue, target),
        path=("deployments", namespace, name, "review"),
        namespace=namespace,
        denial=visit.access.find_denial(LABEL_REVIEWS, namespace, name),
        command=target.format_command("review", "label", name),
    )


def add_routes(to: APIRouter, path: str, find_desk: Callable[..., Desk]) -> None:
    """Serve the queue that a dependency returns."""

    @to.get(path)
    def show_row(
        visit: CurrentVisit,
        desk: Annotated[Desk, Depends(find_desk)],
        row: str = "",
        after: str = "",
        prediction: str = "",
    ) -> Response:
        return _render(visit, desk, row, after, shows_prediction=bool(row and prediction))

    @to.post(path)
    def save_label(visit: CurrentVisit, desk: Annotated[Desk, Depends(find_desk)]) -> Response:
        return _save(visit, desk)


def _save(visit: Visit, desk: Desk) -> Response:
    key, text, replaces = (visit.form.get(one, "") for one in ("row", "label", "replaces"))
    user, warnings = visit.access.user, list[str]()

    def submit() -> bool:
        with listen(Listener(warn=warnings.append)), desk.open_queue() as queue:
            labeller = Labeller(queue, desk.name, user)
            row = _SHOWN.get(visit, desk, key) or labeller.find_row(key)
            return labeller.label(row, text, replaces)

    is_new = try_backend("ledger", submit)
    if isinstance(is_new, Problem):
        status = HTTPStatus.CONFLICT if is_new.code in CONFLICTS else is_new.status
        return _render(visit, desk, key, "", status=status, refusal=is_new, typed=text)
    if is_new:
        desk.on_saved(key)
    done = f"Saved the label “{text}”." if is_new else f"That row already has the label “{text}”."
    tone: Any = "warn" if warnings else "good" if is_new else "plain"
    return visit.redirect(build_link(*desk.path, after=key), tone, " ".join((done, *warnings)))


def _render(visit: Visit, desk: Desk, key: str, after: str, **context: Any) -> Response:
    user = visit.access.user

    def find() -> Position:
        with desk.open_queue() as queue:
            return Labeller(queue, desk.name, user).find_position(key=key, after=after)

    position = visit.reads.read("ledger", find)
    if isinstance(position, Position) and position.question:
        _SHOWN.add(visit, desk, position.question.key, position.question.row)
    context = {"shows_prediction": False, "refusal": None, "typed": ""} | context
    return visit.render(
        "console/review.html",
        namespace=desk.namespace,
        name=desk.name,
        desk=desk,
        position=position,
        requested=key,
        **context,
    )


add_routes(router, "/deployments/{namespace}/{name}/review", open_desk)
