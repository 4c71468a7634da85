"""Shows the commands and options of a `Text` as the calls and arguments of the Python API."""

import re
import shlex
from collections.abc import Iterator, Mapping
from typing import Final

from sluice_base.text import Command, Option, Part, Phrase, Text, format_part, join_texts

_ARGUMENTS: Final = {
    **{f"--{name}": name for name in ("workspace", "home", "namespace", "context", "kubeconfig")},
    **{f"--{name}": name for name in ("by", "encoding", "folder", "target")},
    "-n": "namespace",
    "--correct": "correct=True",
    "--metrics-port": "metrics_port",
    "--token-file": "token",
    "--user": "user_column",
}
"""The flags that have the same Python argument in every method."""
_CALLS: Final = {
    **{name: f"client.{name}()" for name in ("up", "down", "train", "runs", "doctor")},
    **{
        f"rollout {verb}": f"client.rollout({{}}).{verb}()"
        for verb in ("explain", "pause", "resume", "promote", "skip", "abort", "retry", "undo")
    },
    "rollout accept": "client.rollout({}).accept()",
    "rollout undo --force": "client.rollout({}).undo(force=True)",
    "rollout get": "client.rollout({}).status()",
    "rollout watch": "client.rollout({}).wait()",
    "rollout init": "client.write_deployment({})",
    "rollout init --batch": "client.write_deployment({}, batch=True)",
    "rollout init --batch -f": "client.write_deployment({}, batch=True)",
    "rollout backtest": "client.backtest({})",
    "rollout backtest --recorded": "client.backtest({}, recorded=True)",
    "apply": "client.apply()",
    "apply -f": "client.apply({})",
    "predict": "client.predict_batch()",
    "package --from": "client.import_model()",
    "pipeline upload": "client.pipeline().upload()",
    "ledger label": "client.label()",
    "review list --labelled": "client.reviews({}, labelled=True)",
    "review export": "client.export_reviews()",
    "review import": "client.import_reviews()",
    "monitor": "client.monitor({})",
    "incidents note": "client.add_incident_note()",
    "retrain": "client.retrain({})",
    "retrain --force": "client.retrain({}, force=True)",
    "retrain --list": "client.retrainings({})",
    "features fill": "client.fill_features()",
    "features fill --replace-source": "client.fill_features(replace_source=True)",
    "features fill --allow-shrink": "client.fill_features([{}], allow_shrink=True)",
    "features prune": "client.prune_features()",
    "approvals": "client.approval_request({})",
    "reject": "client.reject()",
    "token create": "client.create_token({})",
    "token list": "client.tokens({})",
    "audit inventory": "client.audit_inventory()",
    "audit at": "client.audit_at({})",
    "audit log": "client.audit_entries()",
    "audit verify": "client.verify_audit_log()",
    "audit checkpoint": "client.checkpoint_audit_log()",
    "audit download": "client.download_audit_log()",
    "audit record-restore": "client.record_restore()",
    "backup list": "client.backups()",
    "backup restore": "client.restore()",
}
"""The call for each command with its flags. `{}` stands for the command's arguments."""
_GROUPS: Final = frozenset(
    ("rollout", "pipeline", "ledger", "review", "incidents", "token", "backup", "features", "audit")
)
_CLIENT_FLAGS: Final = frozenset(("-n", "-w", "--home", "--context", "--kubeconfig"))
"""The flags whose values the caller has already given to the client."""

PROMOTE_FULLY: Final = Phrase(cli="`promote --full`", python="`promote(full=True)`")
_ADVICE: Final = re.compile(
    r"(`sluice [^`]*`|`promote --full`|\bkubectl [^`;\n]*"
    r"|(?<![\w'/-])--[a-z]+(?:-[a-z]+)*(?![\w'=])"
    r"(?: (?:'[^']+=[^']*'(?:\"'\"(?:'[^']*')?)*|\w+=(?:'[^']*'|[^\s;,)]+)|(?:NAME|COLUMN)\b))?)"
)
"""Matches a command, or a flag with an optional `KEY=VALUE`. A kubectl command stays as it is."""


def render(text: str, arguments: Mapping[str, str] | None = None) -> str:
    """Return a message for a Python caller. A command without a Python equivalent is kept.

    Args:
        text: The message. A plain string is returned as it is.
        arguments: The Python argument for each flag that is specific to the called method.
    """
    names = {**_ARGUMENTS, **(arguments or {})}
    return "".join(_render_part(part, names) for part in Text("{}", text).parts)


def render_stored(text: str, arguments: Mapping[str, str] | None = None) -> str:
    """Like `render`, for a text that may come from a status or from the report of a step."""
    return render(parse_stored(text), arguments)


def _render_part(part: Part, names: Mapping[str, str]) -> str:
    match part:
        case Command(words) if call := _to_call(iter(words)):
            return f"`{call}`"
        case Option(flag, value) if flag in names:
            return f"`{_to_argument(names[flag], value)}`"
        case Phrase():
            return part.python
        case _:
            return format_part(part)


def _to_call(words: Iterator[str]) -> str | None:
    key, values = [next(words, "")], []
    if key[0] in _GROUPS:
        key.append(next(words, ""))
    for word in words:
        if word in _CLIENT_FLAGS:
            next(words, "")
        elif word.startswith("-"):
            key.append(word)
        else:
            values.append(repr(word))
    call = _CALLS.get(" ".join(key))
    return call and call.format(", ".join(values) or "name")


def _to_argument(name: str, value: str) -> str:
    key, is_pair, item = value.partition("=")
    if is_pair and not item.startswith("="):  # an expression may compare values
        return f"{name}={{{key!r}: {item!r}}}"
    return name if value in {"", "NAME", "COLUMN", "URL"} else f"{name}={value!r}"


def parse_stored(text: str) -> Text:
    """Find the commands and options in a text that was stored without its parts.

    Statuses, responses, step reports and logs hold plain strings. Their formats are released, and
    another version of Sluice may have written them. Other messages are not parsed.
    """
    if isinstance(text, Text):
        return text
    pieces = enumerate(_ADVICE.split(text))
    return join_texts("", (_parse_advice(piece) if at % 2 else piece for at, piece in pieces))


def omit_row_number(text: str) -> str:
    """Return a model server's error for a request with one row, without that row's number.

    A server responds with only the text, and runs the release that it was deployed with.
    """
    return text.replace(": row 0: ", ": ")


def _parse_advice(piece: str) -> Part:
    try:
        words = shlex.split(piece.strip("`"))
    except ValueError:  # a quote is not closed
        return piece
    if words[0].startswith("--"):
        return Option(words[0], "".join(words[1:]), piece)
    if piece == format_part(command := Command(words[1:])):
        return command
    return PROMOTE_FULLY if piece == PROMOTE_FULLY.cli else piece
