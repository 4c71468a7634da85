"""The charts set exactly the environment variables that the programs read."""

import base64
import json
from pathlib import Path

import pytest
from mlflow.server.security_utils import should_block_cors_request
from sluice_ledger.server.auth import Scope, TokenStore
from sluice_ledger.server.settings import settings_of as ledger_settings
from sluice_operator.controller.settings import Settings
from sluice_operator.controller.settings import settings_of as operator_settings
from support.charts.helm import CHARTS, HelmError, Object, alone, named, profile, rendered, run

SET_ELSEWHERE = {"identity", "kubeconfig", "bind", "ledger_token_file", "lease_namespace"}


def environment(objects: tuple[Object, ...], name: str) -> dict[str, str]:
    """Return the variables of a Deployment's only container, with `valueFrom` as text."""
    pod = named(objects, "Deployment", name)["spec"]["template"]["spec"]
    variables = pod["containers"][0]["env"]
    return {v["name"]: v.get("value", str(v.get("valueFrom"))) for v in variables}


def test_the_operator_reads_its_defaults_from_the_chart() -> None:
    read = operator_settings(environment(rendered(alone("operator")), "sluice-operator"))
    assert read.lease_namespace == "sluice"
    ours = read.model_dump(exclude=SET_ELSEWHERE)
    assert ours == Settings(gateway_namespaces=("sluice",)).model_dump(exclude=SET_ELSEWHERE)


def test_the_operator_reads_user_supplied_values() -> None:
    values = alone(
        "operator",
        'settings.namespaces=["shop","bank"]',
        "settings.pollSeconds=0.5",
        "settings.workers=32",
        'settings.logLevel="DEBUG"',
        'settings.envoyAdminUrls=["http://one:9003","http://two:9003"]',
        'extraEnv=[{"name":"HTTPS_PROXY","value":"http://proxy.example:3128"}]',
    )
    given = environment(rendered(values), "sluice-operator")
    assert given["HTTPS_PROXY"] == "http://proxy.example:3128"
    read = operator_settings(given)
    assert (read.namespaces, read.poll_seconds, read.workers) == (("shop", "bank"), 0.5, 32)
    assert (read.log_level, len(read.envoy_admin_urls)) == ("DEBUG", 2)


def mounted(objects: tuple[Object, ...], path: str) -> tuple[Object, str]:
    """Return the volume that holds a file of the operator's Pod, and the file's name in it."""
    pod = named(objects, "Deployment", "sluice-operator")["spec"]["template"]["spec"]
    mounts = pod["containers"][0]["volumeMounts"]
    (mount,) = (one for one in mounts if path.startswith(one["mountPath"] + "/"))
    (volume,) = (one for one in pod["volumes"] if one["name"] == mount["name"])
    return volume, path.removeprefix(mount["mountPath"] + "/")


def test_the_operator_reads_its_prometheus_credentials_from_secrets() -> None:
    values = alone(
        "operator",
        'settings.prometheusUrl="https://metrics.example.org"',
        'settings.prometheusHeaders=["X-Scope-OrgID: shop"]',
        'settings.prometheusLabels=["cluster=eu"]',
        'prometheusLogin={"existingSecret":"monitoring","tokenKey":"word"}',
        'prometheusAuthority={"existingConfigMap":"company-ca","key":"bundle.pem"}',
    )
    objects = rendered(values)
    read = operator_settings(environment(objects, "sluice-operator"))
    assert read.matchers == {"cluster": "eu"}
    assert read.access(1.0).headers == {"X-Scope-OrgID": "shop"}
    volume, file = mounted(objects, str(read.prometheus_token_file))
    assert (volume["secret"]["secretName"], file) == ("monitoring", "word")
    volume, file = mounted(objects, str(read.prometheus_ca_file))
    assert (volume["configMap"]["name"], file) == ("company-ca", "bundle.pem")


def test_the_operator_may_log_in_with_its_own_token() -> None:
    objects = rendered(alone("operator", "prometheusLogin.ownToken=true"))
    read = operator_settings(environment(objects, "sluice-operator"))
    volume, file = mounted(objects, str(read.prometheus_token_file))
    projected = [source.get("serviceAccountToken") for source in volume["projected"]["sources"]]
    assert file in {one["path"] for one in projected if one}


def test_a_url_with_a_password_appears_in_no_object() -> None:
    secret = 'operator.secretUrls={"existingSecret":"urls","mlflowKey":"mlflow"}'
    variables = environment(rendered(profile("kind", secret)), "sluice-operator")
    assert variables["SLUICE_MLFLOW_URL_FILE"] == "/etc/sluice/urls/mlflow"
    assert "SLUICE_MLFLOW_URL" not in variables
    assert variables["SLUICE_PROMETHEUS_URL"]


LEDGER = ("Service", "stack-ledger")


def test_under_the_umbrella_the_operator_finds_the_other_services() -> None:
    objects = rendered(profile("kind"), release="stack")
    read = operator_settings(environment(objects, "stack-operator"))
    services = {one["metadata"]["name"] for one in objects if one["kind"] == "Service"}
    for url in (read.prometheus_url, read.mlflow_url):
        assert url.removeprefix("http://").partition(":")[0] in services
    # model servers in other namespaces are given this address
    (ledger,) = (
        one["metadata"] for one in objects if (one["kind"], one["metadata"]["name"]) == LEDGER
    )
    assert read.ledger == f"http://stack-ledger.{ledger['namespace']}:8080"
    assert read.ledger_token_file == Path("/etc/sluice/ledger/token")


def test_the_ledger_reads_its_defaults_from_the_chart() -> None:
    objects = rendered(profile("kind"), release="stack")
    read = ledger_settings(environment(objects, "stack-ledger"))
    where = "postgresql+psycopg://ledger@stack-postgresql:5432/ledger?sslmode=prefer"
    assert read.database.get_secret_value() == where
    assert (read.port, read.body_bytes) == (8080, 8 << 20)
    assert read.retention_days is None


def test_the_ledger_archives_in_a_bucket_that_is_backed_up_or_in_a_claim() -> None:
    bucket, rates = 'ledger.archive.bucket="lake"', 'ledger.archive.sampleRates={"churn":0.01}'
    objects = rendered(
        profile(
            "prod",
            bucket,
            rates,
            "backup.enabled=true",
            'mlflow.artifacts.endpoint=""',
            'mlflow.artifacts.bucket="own"',
        )
    )
    policy = ledger_settings(environment(objects, "sluice-ledger")).archive_policy
    assert policy
    assert (policy.location, policy.get_rate("churn")) == ("s3://lake/predictions/", 0.01)
    assert "--bucket=lake" in json.dumps(named(objects, "CronJob", "sluice-backup"))
    objects = rendered(alone("ledger", 'archive.existingClaim="lake"', "archive.sampleRate=0.5"))
    read = ledger_settings(environment(objects, "sluice-ledger"))
    assert read.sample_rate == 0.5
    assert f'"mountPath": "{read.archive}"' in json.dumps(objects)
    for value, problem in ((bucket, "must include lake"), (rates, "would be lost")):
        with pytest.raises(HelmError, match=problem):
            rendered(profile("kind", value))


def test_the_ledger_reads_a_retention_period_that_is_set() -> None:
    objects = rendered(profile("kind", "ledger.settings.retentionDays=30"))
    assert ledger_settings(environment(objects, "sluice-ledger")).retention_days == 30


def test_a_secret_without_the_log_token_does_not_block_an_upgrade(control_plane, namespace):
    secret = json.dumps(named(rendered(alone("ledger"), namespace), "Secret", "sluice-ledger"))
    control_plane.kubectl("create", "-f", "-", stdin=secret.replace("log-token", "other"))
    values = alone("ledger", "global.generatePasswords=false", 'audit.existingSecret="own"')
    text = run(
        *("template", "sluice", str(CHARTS / "ledger"), "-n", namespace, *values.options),
        *("--dry-run=server", "--kubeconfig", str(control_plane.kubeconfig)),
    )
    assert "erase-token:" in text
    assert "log-token:" not in text


def test_each_ledger_token_grants_its_intended_access(tmp_path: Path) -> None:
    secret = named(rendered(profile("kind")), "Secret", "sluice-ledger")
    words = {key: base64.b64decode(value) for key, value in secret["data"].items()}
    (tmp_path / "tokens.json").write_bytes(words["tokens-5.json"])
    tokens = TokenStore(tmp_path / "tokens.json")
    may = {
        name: entry.scopes
        for name in words
        if name.endswith("-token")
        and (entry := tokens.find_entry(words[name].decode())) is not None
    }
    assert may == {
        "operator-token": (Scope.READ, Scope.OPERATE, Scope.EXPLAIN),
        "audit-token": (Scope.AUDIT,),
        "backtest-token": (Scope.REVIEW, Scope.RECORD, Scope.BACKTEST),
        "console-token": (Scope.REVIEW, Scope.LABEL, Scope.AUDIT),
        "serving-token": (Scope.WRITE,),
        "label-token": (Scope.LABEL,),
        "log-token": (Scope.LOG,),
        "erase-token": (Scope.ERASE,),
        "monitor-token": (Scope.READ, Scope.MONITOR, Scope.EXPLAIN),
        "streams-token": (Scope.WRITE, Scope.LABEL, Scope.MONITOR),
        "review-token": (Scope.REVIEW, Scope.LABEL),
        "training-token": (Scope.REVIEW, Scope.RECORD),
    }
    assert tokens.find_entry("guessed") is None
    assert words["tokens.json"] == words["tokens-5.json"]  # `existingSecret` reads the first
    assert b'"log"' in words["tokens-3.json"]
    assert b"backtest" not in words["tokens-3.json"], "the Pods of 0.3 would reject this scope"
    assert b"explain" not in words["tokens-4.json"], "the Pods of 0.4 would reject this scope"


@pytest.mark.parametrize(
    ("sets", "secret"),
    [
        ((), "sluice-ledger-audit"),
        (('tokens.existingSecret="mine"',), "mine"),
        (('audit.existingSecret="key"', 'audit.existingClaim="worm"'), "key"),
    ],
)
def test_the_ledger_finds_its_audit_key_and_the_places_for_checkpoints(sets, secret) -> None:
    objects = rendered(alone("ledger", *sets))
    pod = named(objects, "Deployment", "sluice-ledger")["spec"]["template"]["spec"]
    volumes = {one["name"]: one for one in pod["volumes"]}
    mounts = {one["name"]: Path(one["mountPath"]) for one in pod["containers"][0]["volumeMounts"]}
    read = ledger_settings(environment(objects, "sluice-ledger"))
    assert volumes["audit-key"]["secret"]["secretName"] == secret
    assert read.audit_key_file == mounts["audit-key"] / "key"
    assert "data" not in named(objects, "ConfigMap", read.checkpoint_config_map)
    copy = mounts["checkpoints"] / "checkpoints" if secret == "key" else None
    assert read.checkpoint_file == copy


def test_every_secret_that_an_umbrella_pod_reads_is_created_with_its_key() -> None:
    objects = rendered(profile("kind"))
    made = {o["metadata"]["name"]: set(o["data"]) for o in objects if o["kind"] == "Secret"}
    for name, key in asked(list(objects)):
        assert key in made[name], (name, key)


def asked(node: object) -> set[tuple[str, str]]:
    """Find the name and key of every Secret that a nested structure refers to."""
    found: set[tuple[str, str]] = set()
    if isinstance(node, dict):
        reference = node.get("secretKeyRef") or {}
        if reference:
            found.add((reference["name"], reference["key"]))
        if "secretName" in node:
            found |= {(node["secretName"], item["key"]) for item in node.get("items", ())}
        return found.union(*(asked(value) for value in node.values()))
    if isinstance(node, list):
        return found.union(*(asked(value) for value in node))
    return found


def may_search(page: str, *sets: str) -> bool:
    """Whether MLflow, started as in the chart, accepts search requests from a web page."""
    pod = named(rendered(alone("mlflow", *sets)), "Deployment", "sluice-mlflow")["spec"]["template"]
    name = "--cors-allowed-origins="
    (option,) = (o for o in pod["spec"]["containers"][0]["args"] if o.startswith(name))
    return not should_block_cors_request(page, "POST", option.removeprefix(name).split(","))


def test_the_mlflow_ui_may_search_under_each_of_its_host_names() -> None:
    hosts = 'allowedHosts=["models.example.org","10.*","*","one.example.org:*"]'
    assert may_search("http://sluice-mlflow.sluice:5000")
    assert may_search("https://models.example.org", hosts)
    assert may_search("https://one.example.org:8443", hosts)
    assert not may_search("https://models.example.org")


def test_other_origins_may_search_mlflow_only_if_listed() -> None:
    hosts, page = 'allowedHosts=["*","10.*"]', "https://10.portal.example.net"
    assert not may_search(page, hosts)
    assert may_search(page, hosts, f'allowedOrigins=["{page}"]')


def guarded(*sets: str) -> set[str]:
    """Return the namespaces whose ModelDeployments block uninstalling the operator."""
    bindings = [
        one
        for one in rendered(alone("operator", *sets))
        if one["kind"] == "ValidatingAdmissionPolicyBinding" and "paramRef" in one["spec"]
    ]
    return {one["spec"]["paramRef"]["namespace"] for one in bindings}


def test_the_uninstall_guard_covers_the_release_namespace_and_listed_namespaces() -> None:
    assert guarded() == {"sluice"}
    assert guarded('settings.namespaces=["shop","sluice"]') == {"sluice", "shop"}
    assert guarded("policy.uninstall=false") == set()
