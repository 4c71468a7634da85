"""The questions of `sluice audit`, about one namespace."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import UTC
from functools import partial
from http import HTTPStatus
from typing import Annotated, Final

from fastapi import APIRouter, Query, Response
from sluice.services.audit_log.verification import verify_installation
from sluice.services.audit_trail import questions, wording
from sluice.services.audit_trail.browsing import (
    KINDS,
    READ_AUDIT_LOG,
    can_read_whole_log,
    confine,
    read_entry_page,
)
from sluice.services.audit_trail.results import RequestTrace
from sluice.services.audit_trail.times import parse_period, parse_range
from sluice.services.audit_trail.trail import AuditSource
from sluice.services.installation.target import Target
from sluice.services.messages.notices import Listener, listen
from sluice.services.review.labelling import READ_REVIEWS

from sluice_console.problems import Problem, RefusalError
from sluice_console.visit import CurrentVisit, Visit

router = APIRouter()
PAGE_ROWS: Final = 50
Fields = Mapping[str, str]


@dataclass(frozen=True, slots=True, kw_only=True)
class Question:
    """A subcommand of `sluice audit`, as a form."""

    tab: str
    title: str
    answer: Callable[[AuditSource, Fields, int], object]
    """Receives the fields that are not empty, and the position of the page."""
    argument: str = ""
    """The field without which the question is not answered."""
    options: tuple[str, ...] = ()

    def list_words(self, given: Fields) -> list[str]:
        """Return the arguments and options of the command."""
        options = (f"--{one}={given[one]}" for one in self.options if one in given)
        return [*filter(None, [given.get(self.argument)]), *options]


def _list_exceptions(source: AuditSource, given: Fields, _start: int) -> object:
    ends = parse_range(given.get("since"), given.get("until"), UTC)
    return questions.list_exceptions(source, given.get("deployment"), *ends)


def _list_entries(source: AuditSource, given: Fields, start: int) -> object:
    since, until = parse_range(given.get("since"), given.get("until"), UTC)
    wanted = questions.EntryFilter(
        name=given.get("deployment", ""),
        kinds=[given["kind"]] if "kind" in given else [],
        model=given.get("model", ""),
        since=since,
        until=until,
        limit=PAGE_ROWS,
    )
    return read_entry_page(source, wanted, start)


QUESTIONS: Final = {
    "inventory": Question(
        tab="Inventory",
        title="What runs, and who owns it?",
        answer=lambda source, _given, _: questions.list_inventory(source),
    ),
    "at": Question(
        tab="Point in time",
        title="Which models served at a given time?",
        answer=lambda source, given, _: questions.find_serving(
            source, parse_period(given["time"], UTC), given.get("deployment")
        ),
        argument="time",
        options=("deployment",),
    ),
    "request": Question(
        tab="Request",
        title="Which model responded to a request?",
        answer=lambda source, given, _: questions.trace_request(
            source, given["id"], given.get("deployment")
        ),
        argument="id",
        options=("deployment",),
    ),
    "model": Question(
        tab="Model",
        title="Who trained and approved a model?",
        answer=lambda source, given, _: questions.trace_model(
            source, given["model"], given.get("deployment")
        ),
        argument="model",
        options=("deployment",),
    ),
    "exceptions": Question(
        tab="Exceptions",
        title="Which exceptions were made?",
        answer=_list_exceptions,
        options=("deployment", "since", "until"),
    ),
    "log": Question(
        tab="Log",
        title="What does the log contain?",
        answer=_list_entries,
        options=("deployment", "kind", "model", "since", "until"),
    ),
    "verify": Question(
        tab="Verification",
        title="Is the record complete?",
        answer=lambda source, _given, _: verify_installation(source.target),
        argument="run",
    ),
}


@router.get("/audit")
def show_audit(
    visit: CurrentVisit,
    namespace: str = "",
    question: str = "inventory",
    start: Annotated[int, Query(ge=0, le=2**62)] = 0,
) -> Response:
    """Show a question's form and, once it is filled in, the answer."""
    if (asked := QUESTIONS.get(question)) is None:
        raise RefusalError(HTTPStatus.NOT_FOUND, "There is no such question.")
    namespace = namespace.strip() or _choose_namespace(visit)
    typed = visit.request.query_params
    fields = tuple(filter(None, (asked.argument, *asked.options)))
    given = {one: text for one in fields if (text := typed.get(one, "").strip())}
    render = partial(
        visit.render,
        "console/audit.html",
        namespace=namespace,
        questions=QUESTIONS,
        question=question,
        fields=fields,
        given=given,
    )
    if denial := visit.access.find_denial(READ_AUDIT_LOG, namespace):
        return render(status=HTTPStatus.FORBIDDEN, denial=denial)
    target, answer, warnings = visit.require(READ_AUDIT_LOG, namespace), None, list[str]()
    can_answer = question != "verify" or can_read_whole_log(target)
    if can_answer and asked.argument in {"", *given}:
        with listen(Listener(warn=warnings.append)):
            answer = visit.reads.read(
                "ledger", partial(asked.answer, confine(target), given, start)
            )
    reasons = None
    if isinstance(answer, RequestTrace) and typed.get("reasons"):
        visit.require(READ_REVIEWS, namespace, answer.predictions[0].deployment.name)
        reasons = visit.reads.read("model registry", partial(_explain, target, answer))
    words = [] if question == "verify" else [*asked.list_words(given), "--timezone=UTC"]
    return render(
        status=answer.status if isinstance(answer, Problem) else HTTPStatus.OK,
        denial="",
        can_answer=can_answer,
        answer=answer,
        reasons=reasons,
        warnings=warnings,
        command=target.format_command("audit", question, *words),
        words=wording.Wording(UTC),
        wording=wording,
        kinds=KINDS,
        start=start,
        page_rows=PAGE_ROWS,
    )


def _explain(target: Target, trace: RequestTrace) -> object:
    from sluice.services.serving.reasons import explain_request  # noqa: PLC0415 - slow to import

    return explain_request(target, trace)


def _choose_namespace(visit: Visit) -> str:
    """Return the first namespace whose log the user may read, or else the first one."""
    offered = visit.access.namespaces
    allowed = (one for one in offered if not visit.access.find_denial(READ_AUDIT_LOG, one))
    return next(allowed, next(iter(offered), "default"))
