"""The rollout and admission rules, in evaluation order."""

from collections.abc import Iterator

from sluice_core.api.defaults import FAMILY_ALPHA
from sluice_core.api.validation.rule import Rule
from sluice_core.api.validation.validate import RULES as ADMISSION
from sluice_operator.rollout.decide import RULES
from sluice_operator.rollout.rules import NAMES_IN_JSON

from tools.page.code import first_line
from tools.page.mark import marked_page

PAGE = """\
# Rules

## Rollout rules
The operator evaluates these rules in order on each reconciliation, and the first result that no
[hold](../concepts/holds.md) forbids decides. A result that a GovernancePolicy has replaced is
reported as `require_clearance`.
Because of the order, a harmful candidate is rolled back before any user action is applied.
For compatibility, `sluice rollout explain -o json` reports the name in parentheses if there is one.

{rollout}

## Admission
An object that violates one of these rules is rejected, and the error lists every violation.
In a cluster, the API server evaluates them as CEL expressions in the CustomResourceDefinition.
In local mode, `sluice apply` evaluates them and also reports the position in the list.
Rules about updates apply only in a cluster. The alphas of all guardrails may sum to {alpha:g}.

{admission}
"""


def page() -> str:
    """Return the page with both lists."""
    rollout = "\n".join(
        f"{number}. **`{rule.__name__}`**{_former_name(rule.__name__)}: {first_line(rule)}"
        for number, rule in enumerate(RULES, start=1)
    )
    return marked_page(
        PAGE.format(rollout=rollout, admission="\n".join(_admission()), alpha=FAMILY_ALPHA),
        source="operator/src/sluice_operator/{rollout,api}/",
    )


def _former_name(rule: str) -> str:
    """Return a rule's name in the first release, in brackets, or nothing if it is unchanged."""
    return f" (`{NAMES_IN_JSON[rule]}`)" if rule in NAMES_IN_JSON else ""


def _admission() -> Iterator[str]:
    for kind in dict.fromkeys(kind for rule in ADMISSION for kind in rule.kinds):
        yield f"### {kind}"
        yield ""
        yield "| rule | applies to | message |"
        yield "| --- | --- | --- |"
        yield from (_row(rule) for rule in ADMISSION if kind in rule.kinds)
        yield ""


def _row(rule: Rule) -> str:
    where = {"": "the object", "*": "every duration"}.get(rule.at, f"`{rule.at}`")
    return f"| {rule.name} | {where} | {rule.message} |"
