"""Rewrites the commands and flags in a message as the calls and arguments of the Python API.

The services, the controller and the monitor word their advice for the command line.
"""

import re
import shlex
from collections.abc import Mapping
from typing import Final

_ARGUMENTS: Final = {
    **{f"--{name}": name for name in ("workspace", "home", "namespace", "context", "kubeconfig")},
    **{f"--{name}": name for name in ("by", "encoding", "folder", "target")},
    "--correct": "correct=True",
    "--metrics-port": "metrics_port",
    "--token-file": "token",
    "--user": "user_column",
}
"""The flags that have the same Python argument in every method."""
_PHRASES: Final = {
    "add -n NAMESPACE": "use `Client(namespace=...)`",
    "check -n and": "check `namespace` and",
    "with -n NAMESPACE": "with `Client(namespace=...)`",
    "with -n,": "with `namespace`,",
    "--encoding cp1252": '`encoding="cp1252"`',
    "`promote --full`": "`promote(full=True)`",
    "rule in the project file": "rule in `config` or the project file",
    "run the command again": "try again",
    # the Python API has no arguments for these
    ", or specify a remote router with --url": "",
    ", or a remote ledger with --ledger": "",
}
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
_ADVICE: Final = re.compile(
    r"(?P<verb>\b[Rr]un:? )?`sluice (?P<command>[^`]*)`"
    r"|`-n (?P<namespace>[\w-]+)`"
    r"|\bkubectl [^`;\n]*"
    r"|(?<![\w'/-])(?P<flag>--[a-z]+(-[a-z]+)*)(?![\w'=])"
    r"( (?P<pair>'[^']+=[^']*'(\"'\"('[^']*')?)*|\w+=('[^']*'|[^\s;,)]+)|(NAME|COLUMN)\b))?"
)
"""Matches a command, or a flag with an optional `KEY=VALUE`. A kubectl command stays as it is."""


def reword(text: str, arguments: Mapping[str, str] | None = None) -> str:
    """Return a message for a Python caller. A command without a Python equivalent is kept.

    Args:
        text: The message, which may already have been reworded.
        arguments: The Python argument for each flag that is specific to the called method.
    """
    names = {**_ARGUMENTS, **(arguments or {})}

    def replace(found: re.Match[str]) -> str:
        if found["command"] and (call := _to_call(found["command"])):
            verb = found["verb"] or ""
            return f"{verb.replace('run', 'call').replace('Run', 'Call')}`{call}`"
        if found["namespace"]:
            return f"`namespace={found['namespace']!r}`"
        name = names.get(found["flag"])
        return _to_argument(name, found["pair"]) if name else found[0]

    for phrase, wording in _PHRASES.items():
        text = text.replace(phrase, wording)
    return _ADVICE.sub(replace, text)


def _to_call(command: str) -> str | None:
    try:
        words = iter(shlex.split(command))
    except ValueError:
        return None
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


def _to_argument(name: str, pair: str | None) -> str:
    if pair in {None, "NAME", "COLUMN"}:
        return f"`{name}`"
    try:
        key, _, value = "".join(shlex.split(str(pair))).partition("=")
    except ValueError:
        return f"`{name}` {pair}"
    return f"`{name}={{{key!r}: {value!r}}}`"
