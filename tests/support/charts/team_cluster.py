"""Two teams, installed as in docs/operations/teams.md, and the permissions of their accounts.

Every request is a real one with the account's own login; those that write are dry runs.
"""

import json
import shlex
from base64 import b64decode
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, chdir, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx

from support.charts.helm import run
from support.eventually import eventually
from support.house import ROOT, snippets
from support.kube.control_plane import ControlPlane
from support.ledger.postgres_server import postgres
from support.ledger.service import service

PAGE = ROOT / "docs" / "operations" / "teams.md"
TEAMS = ("shop", "bank")
"""The platform's operator serves the first; the second has its own."""
FOREIGN_KINDS = tuple(ROOT / "tests" / "support" / name for name in ("crds", "crds_of_charts"))
NOWHERE = "no"

Plain = dict[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class Account:
    """The identity that sends a request."""

    title: str
    user: str
    groups: tuple[str, ...] = ()


def service_account(title: str, namespace: str, name: str) -> Account:
    groups = ("system:serviceaccounts", f"system:serviceaccounts:{namespace}")
    return Account(title=title, user=f"system:serviceaccount:{namespace}:{name}", groups=groups)


ACCOUNTS = (
    Account(title="shop: member", user="ann", groups=("shop",)),
    Account(title="shop: viewer", user="vic", groups=("shop-viewers",)),
    service_account("shop: deployer", "shop", "deployer"),
    service_account("shop: training", "shop", "pipeline-runner"),
    service_account("shop: monitor", "shop", "sluice-monitor"),
    service_account("platform's operator", "sluice", "sluice-operator"),
    Account(title="bank: member", user="bob", groups=("bank",)),
    service_account("bank: operator", "bank", "sluice-operator"),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Probe:
    """One request; `NAMESPACE` and `USER` are filled in."""

    title: str
    method: str
    path: str
    body: Plain | None = None
    content_type: str = ""


def _object(api_version: str, kind: str, name: str, **fields: Any) -> Plain:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}


def _get(title: str, path: str) -> Probe:
    return Probe(title=title, method="GET", path=path)


def _post(title: str, path: str, body: Plain) -> Probe:
    return Probe(title=title, method="POST", path=path, body=body, content_type="application/json")


def _patch(title: str, path: str, body: Plain, how: str = "merge-patch+json") -> Probe:
    return Probe(
        title=title, method="PATCH", path=path, body=body, content_type=f"application/{how}"
    )


OURS, CORE = "/apis/sluice.dev/v1alpha1/namespaces/NAMESPACE", "/api/v1/namespaces/NAMESPACE"
VERSION, RBAC = "sluice.dev/v1alpha1", "rbac.authorization.k8s.io"
CHURN = f"{OURS}/modeldeployments/churn"
POD = {"containers": [{"name": "step", "image": "sluice-components:0.1.0"}]}
ON_NODE = POD | {"volumes": [{"name": "node", "hostPath": {"path": "/srv"}}]}
ABORT = {"target": "churn", "revision": "churn-0a1b2c3d", "verb": "Abort", "by": "USER"}
ROLE = {"apiGroup": RBAC, "kind": "Role", "name": "team-viewer"}
LABEL = {"metadata": {"labels": {"changed": "yes"}}}
PROBES = (
    _get("list ModelDeployments", f"{OURS}/modeldeployments"),
    _get("list RolloutRuns", f"{OURS}/rolloutruns"),
    _patch("change a ModelDeployment", CHURN, {"spec": {"model": {"uri": "models:/churn/2"}}}),
    Probe(title="delete it", method="DELETE", path=CHURN),
    _post(
        "abort a rollout",
        f"{OURS}/rolloutactions",
        _object(VERSION, "RolloutAction", "abort", spec=ABORT),
    ),
    _post(
        "start retraining",
        f"{OURS}/trainingruns",
        _object(VERSION, "TrainingRun", "again", spec={"deployment": "churn", "by": "USER"}),
    ),
    _post(
        "create a Seldon Experiment",
        "/apis/mlops.seldon.io/v1alpha1/namespaces/NAMESPACE/experiments",
        _object(
            "mlops.seldon.io/v1alpha1",
            "Experiment",
            "split",
            spec={"candidates": [{"name": "churn", "weight": 100}]},
        ),
    ),
    _post("run a Pod", f"{CORE}/pods", _object("v1", "Pod", "step", spec=POD)),
    _post("run one with `hostPath`", f"{CORE}/pods", _object("v1", "Pod", "step", spec=ON_NODE)),
    _get("get the ledger's tokens", f"{CORE}/secrets/sluice-ledger"),
    _patch(
        "write API tokens",
        f"{CORE}/secrets/sluice-tokens",
        _object("v1", "Secret", "sluice-tokens"),
        "apply-patch+yaml",
    ),
    _patch("change helm's release", f"{CORE}/secrets/sh.helm.release.v1.sluice.v1", LABEL),
    _patch("allow a host", f"{CORE}/podtemplates/sluice-model-url", LABEL),
    _patch("raise the quota", f"{CORE}/resourcequotas/team", {"spec": {"hard": {"pods": "99"}}}),
    _post(
        "bind a role",
        f"/apis/{RBAC}/v1/namespaces/NAMESPACE/rolebindings",
        _object(f"{RBAC}/v1", "RoleBinding", "friend", roleRef=ROLE),
    ),
    Probe(
        title="delete the NetworkPolicy",
        method="DELETE",
        path="/apis/networking.k8s.io/v1/namespaces/NAMESPACE/networkpolicies/team",
    ),
    _patch("label the namespace", CORE, LABEL),
    _get("list ModelDeployments of all", f"/apis/{VERSION}/modeldeployments"),
    _get("list namespaces", "/api/v1/namespaces"),
)
LEDGER_PROBES: Mapping[str, tuple[str, str, Plain | None]] = {
    "write": ("POST", "/v1/predictions", {"records": []}),
    "label": ("POST", "/v1/labels", {"records": []}),
    "read": ("GET", "/v1/arrival", None),
    "monitor": ("GET", "/v1/served-features?deployment=churn&revision=churn-1&cursor=0", None),
    "review": ("GET", "/v1/reviews?deployment=churn&cursor=0&labelled=false", None),
    "audit": ("GET", "/v1/audit/entries", None),
    "erase": ("POST", "/v1/erasures", {"subject": "a-customer"}),
}
"""A request that needs each scope."""


def list_commands(page: Path, program: str) -> list[str]:
    """The command lines in the blocks of a page."""
    blocks = (one.text.replace("\\\n", " ") for one in snippets("") if one.page == page)
    lines = (line.strip() for block in blocks for line in block.splitlines())
    return [line for line in lines if line.startswith(program)]


def kubectl(plane: ControlPlane, *arguments: str, stdin: str = "") -> str:
    """Run kubectl as the administrator. The command must succeed."""
    done = plane.kubectl(*arguments, stdin=stdin)
    assert done.returncode == 0, done.stderr
    return done.stdout


def count_quota(plane: ControlPlane, namespace: str, used: Mapping[str, str]) -> None:
    """Write the quota status like its controller. Until then, counted objects are rejected."""
    path = f"/api/v1/namespaces/{namespace}/resourcequotas/team"
    with plane.client() as client:
        quota = client.get(path).raise_for_status().json()
        hard = quota["spec"]["hard"]
        quota["status"] = {"hard": hard, "used": dict.fromkeys(hard, "0") | dict(used)}
        client.put(f"{path}/status", json=quota).raise_for_status()


def install_teams(plane: ControlPlane) -> None:
    """Each team ends with a ModelDeployment `churn`, applied by one of its members."""
    kubectl(plane, "apply", "--server-side", *(f"--filename={one}" for one in FOREIGN_KINDS))
    with chdir(ROOT):
        for line in list_commands(PAGE, "helm upgrade"):
            run(*shlex.split(line)[1:], "--kubeconfig", str(plane.kubeconfig), home=plane.folder)
    model = str(ROOT / "manifests" / "first-model.yaml")
    for team in TEAMS:
        count_quota(plane, team, {})
        member = plane.kubeconfig_for(f"first-of-{team}", (team,))

        def apply(team: str = team, member: Path = member) -> bool:
            done = plane.kubectl("apply", "--namespace", team, "--filename", model, user=member)
            assert done.returncode == 0, done.stderr
            return True

        eventually(apply, within=30)
    with plane.client() as client:  # the first list of a new kind is answered with 429
        eventually(lambda: client.get(f"/apis/{VERSION}/rolloutruns").is_success, within=30)


def ask_api_server(plane: ControlPlane) -> dict[str, dict[str, str]]:
    """For each request and account, return the teams in which it is allowed."""
    answers: dict[str, dict[str, str]] = {probe.title: {} for probe in PROBES}
    for account in ACCOUNTS:
        with plane.client(plane.kubeconfig_for(account.user, account.groups)) as client:
            for probe in PROBES:
                places = TEAMS if "NAMESPACE" in probe.path else ("yes",)
                allowed = [one for one in places if is_allowed(client, probe, one, account.user)]
                answers[probe.title][account.title] = ", ".join(allowed) or NOWHERE
    return answers


def is_allowed(client: httpx.Client, probe: Probe, namespace: str, user: str) -> bool:
    """Any response other than success or 403 is a bug in the probe."""
    answer = client.request(
        probe.method,
        probe.path.replace("NAMESPACE", namespace),
        params={} if probe.method == "GET" else {"dryRun": "All", "fieldManager": "probe"},
        content=json.dumps(probe.body).replace("USER", user) if probe.body else None,
        headers={"content-type": probe.content_type} if probe.body else {},
    )
    assert answer.is_success or answer.status_code == httpx.codes.FORBIDDEN, answer.text
    return answer.is_success


def read_secret(plane: ControlPlane, namespace: str, name: str) -> dict[str, str]:
    """Return the decoded Secret."""
    with plane.client() as client:
        found = client.get(f"/api/v1/namespaces/{namespace}/secrets/{name}").raise_for_status()
    return {key: b64decode(value).decode() for key, value in found.json()["data"].items()}


@contextmanager
def team_ledgers(plane: ControlPlane) -> Iterator[dict[str, str]]:
    """The URL of each team's ledger: the real service, with the tokens that its chart created."""
    with ExitStack() as running:
        server, urls = running.enter_context(postgres()), {}
        for team in TEAMS:
            tokens = plane.folder / f"{team}-tokens.json"
            tokens.write_text(read_secret(plane, team, "sluice-ledger")["tokens-5.json"])
            started = service(server.database(), plane.folder, tokens_file=tokens)
            url = urls[team] = running.enter_context(started).url
            eventually(lambda url=url: httpx.get(f"{url}/readyz", trust_env=False).is_success, 60)
        yield urls


def ask_ledgers(plane: ControlPlane, urls: Mapping[str, str]) -> dict[str, dict[str, str]]:
    """For each token and ledger, return what is allowed, or `401` if the token is unknown."""
    answers: dict[str, dict[str, str]] = {}
    with httpx.Client(trust_env=False) as client:
        for team in TEAMS:
            tokens = read_secret(plane, team, "sluice-ledger")
            for key in sorted(one for one in tokens if one.endswith("-token")):
                client.headers["authorization"] = f"Bearer {tokens[key]}"
                scopes = {f"{one}'s ledger": _try_scopes(client, urls[one]) for one in TEAMS}
                answers[f"{team}: `{key}`"] = scopes
    return answers


def _try_scopes(client: httpx.Client, url: str) -> str:
    codes = {
        scope: client.request(method, url + path, json=body).status_code
        for scope, (method, path, body) in LEDGER_PROBES.items()
    }
    if set(codes.values()) == {httpx.codes.UNAUTHORIZED}:
        return "401"
    assert set(codes.values()) <= {httpx.codes.OK, httpx.codes.FORBIDDEN}, codes
    return ", ".join(scope for scope, code in codes.items() if code == httpx.codes.OK)


def format_table(corner: str, rows: Mapping[str, Mapping[str, str]]) -> str:
    """Format the table as Markdown."""
    columns = list(next(iter(rows.values())))
    lines = [[corner, *columns], ["---"] * (len(columns) + 1)]
    lines += [[title, *cells.values()] for title, cells in rows.items()]
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def find_crossings(
    requests: Mapping[str, Mapping[str, str]], tokens: Mapping[str, Mapping[str, str]]
) -> list[str]:
    """What an account or token of one team was allowed in the other."""
    found = []
    for team, other in (TEAMS, TEAMS[::-1]):
        found += [
            f"{account}: {title}"
            for title, cells in requests.items()
            for account, places in cells.items()
            if account.startswith(team) and other in places
        ]
        theirs = f"{other}'s ledger"
        found += [one for one in tokens if one.startswith(team) and tokens[one][theirs] != "401"]
    return found
