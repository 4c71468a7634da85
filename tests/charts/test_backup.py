"""The backup CronJob objects and their alerts. tests/apiserver runs their commands."""

import json
import subprocess
from dataclasses import replace

import pytest
import yaml
from support.charts.helm import ChartValues, HelmError, containers, named, profile, rendered
from support.house import ROOT
from support.prometheus.server import chart_promtool

EXAMPLES = ROOT / "examples" / "production" / "backup"
HOUR = 3600
MANAGED = (
    'backup.databases.ledger={"host":"primary","port":25060,"name":"real","postgresqlTag":"17"}',
    'backup.s3.ca.configMap="store-ca"',
    'backup.s3.credentials.name=""',
    'backup.scratchVolume.size="200Gi"',
    'backup.serviceAccount.annotations={"eks.amazonaws.com/role-arn":"arn:aws:iam::1:role/backup"}',
)


def example(name: str, *files: str) -> ChartValues:
    more = (str(EXAMPLES / f"{file}.values.yaml") for file in files)
    return ChartValues(chart="sluice", files=(*profile(name).files, *more))


def ours(values: ChartValues, namespace: str = "sluice"):
    labelled = ((o, o["metadata"].get("labels", {})) for o in rendered(values, namespace))
    return [one for one, labels in labelled if labels.get("app.kubernetes.io/name") == "backup"]


def pod_of(cron_job):
    return cron_job["spec"]["jobTemplate"]["spec"]["template"]["spec"]


def test_backups_are_disabled_by_default():
    assert ours(profile("kind")) == []


@pytest.mark.parametrize(
    "values",
    [
        profile("kind", "backup.enabled=true"),
        example("kind", "volume", "restore"),
        replace(example("prod", "s3"), sets=MANAGED),
    ],
    ids=str,
)
def test_objects_and_pods_are_admitted_as_restricted(values, control_plane, namespace):
    control_plane.kubectl("label", "ns", namespace, "pod-security.kubernetes.io/enforce=restricted")
    objects = ours(values, namespace)
    head = {"apiVersion": "v1", "kind": "Pod"}
    pods = [
        head | {"metadata": one["metadata"], "spec": pod_of(one)}
        for one in objects
        if one["kind"] == "CronJob"
    ]
    text = yaml.safe_dump_all([*objects, *pods])
    done = control_plane.kubectl("create", "--dry-run=server", "-f", "-", stdin=text)
    assert (done.returncode, done.stderr) == (0, "")


def test_the_job_reads_the_secrets_of_the_release_and_copies_its_buckets():
    objects = rendered(example("kind", "volume", "restore"))
    (job,) = pod_of(named(objects, "CronJob", "sluice-backup"))["containers"]
    references = [one["valueFrom"]["secretKeyRef"] for one in job["env"] if "valueFrom" in one]
    assert [r["key"] in named(objects, "Secret", r["name"])["data"] for r in references] == [
        True
    ] * 4
    assert {"/backups", "--bucket=mlflow", "--bucket=mlpipeline"} <= set(job["args"])


def test_the_job_can_use_a_direct_host_another_version_a_private_ca_and_a_role():
    objects = ours(replace(example("prod", "s3"), sets=MANAGED))
    pod = pod_of(named(objects, "CronJob", "sluice-backup"))
    (job,) = pod["containers"]
    assert [word.partition("=")[0] for word in job["args"] if "@primary:25060/real?" in word] == [
        "--ledger"
    ]
    assert "--verify=auto" in job["args"]
    second = pod["initContainers"][1]
    assert (second["image"].rpartition(":")[2], second["command"][-1]) == ("17", "server")
    assert f"{second['command'][2]}/bin:" in job["command"][2]
    variables = {one["name"]: one.get("value") for one in job["env"]}
    mounts = {one["mountPath"]: one["name"] for one in job["volumeMounts"]}
    volumes = {one["name"]: one for one in pod["volumes"]}
    folder, _, file = variables["SLUICE_BACKUP_CA_BUNDLE"].rpartition("/")
    items = [{"key": "ca.crt", "path": file}]
    assert volumes[mounts[folder]]["configMap"] == {"name": "store-ca", "items": items}
    assert "ephemeral" in volumes["tmp"]
    assert "SLUICE_BACKUP_ACCESS_KEY_ID" not in variables
    account = named(objects, "ServiceAccount", pod["serviceAccountName"])
    assert "eks.amazonaws.com/role-arn" in account["metadata"]["annotations"]


def test_only_a_restore_grants_write_permissions_and_it_suspends_backups():
    for files, restores in ((("volume",), False), (("volume", "restore"), True)):
        objects = ours(example("kind", *files))
        verbs = {verb for one in objects for rule in one.get("rules", ()) for verb in rule["verbs"]}
        assert verbs == {"get", "list"} | ({"create", "update"} if restores else set())
        assert named(objects, "CronJob", "sluice-backup")["spec"]["suspend"] is restores


def test_a_team_backs_up_its_namespace_and_restores_nothing_cluster_scoped():
    files = (EXAMPLES.parent / "teams" / "services.yaml", *EXAMPLES.glob("[rs]*.values.yaml"))
    objects = ours(ChartValues(chart="sluice", files=tuple(map(str, files))), "shop")
    words = pod_of(named(objects, "CronJob", "sluice-backup"))["containers"][0]["args"]
    assert {"s3://backups/shop", "--namespace=shop"} <= set(words)
    rules = named(objects, "ClusterRole", "sluice-backup-shop")["rules"]
    assert [rule["verbs"] for rule in rules] == [["get", "list"]] * 2


def test_a_restore_without_the_values_of_the_backup_is_rejected():
    with pytest.raises(HelmError, match="pass the values that the backup was created with"):
        rendered(example("kind", "restore"))


def test_disabled_components_are_skipped_and_images_come_from_the_mirror():
    left_out = ("mlflow.enabled=false", 'operator.settings.mlflowUrl=""')
    values = profile("kind", "backup.enabled=true", 'global.imageRegistry="mirror.test"', *left_out)
    pod = pod_of(named(ours(values), "CronJob", "sluice-backup"))
    assert {"--skip=mlflow", "--skip=buckets"} <= set(pod["containers"][0]["args"])
    assert {one["image"].partition("/")[0] for one in containers(pod)} == {"mirror.test"}


@pytest.mark.parametrize(
    ("value", "told"),
    [
        ("backup.keep=0", "/backup/keep"),
        ('backup.s3.bucket="safe"', "'bucket' not allowed"),
        ("backup.persistence.enabled=false", "set backup.s3.url"),
    ],
)
def test_an_invalid_value_is_rejected_and_named(value, told):
    with pytest.raises(HelmError, match=told):
        rendered(profile("kind", "backup.enabled=true", value))


@pytest.mark.parametrize(
    ("hours", "due", "succeeded", "active", "firing"),
    [
        (26, 24, 24.1, 0, ()),
        (26, 24, 0.1, 1, ()),
        (26, 24, 0.1, 0, ("Failed",)),
        (2, 1, None, 0, ("Failed",)),
        (31, 0, 0.1, 0, ("TooOld",)),
        (31, None, None, 0, ("TooOld",)),
        (1, None, None, None, ("Absent",)),
    ],
)
def test_the_alerts_report_failed_old_and_absent_backups(
    tmp_path, hours, due, succeeded, active, firing
):
    rules = yaml.safe_load((EXAMPLES / "alerts.yaml").read_text())["spec"]
    (tmp_path / "rules.json").write_text(json.dumps(rules))
    values = {
        "created": None if active is None else 0,
        "status_active": active,
        "status_last_schedule_time": due and due * HOUR,
        "status_last_successful_time": succeeded and round(succeeded * HOUR),
    }
    labels = '{namespace="sluice",cronjob="sluice-backup"}'
    series = [
        {"series": f"kube_cronjob_{name}{labels}", "values": f"{value}+0x{hours * 12}"}
        for name, value in values.items()
        if value is not None
    ]
    question = {
        "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
        "eval_time": f"{hours}h",
        "exp_samples": [{"labels": f'{{alertname="SluiceBackup{n}"}}', "value": 1} for n in firing],
    }
    case = {"interval": "5m", "input_series": series, "promql_expr_test": [question]}
    story = {"rule_files": ["rules.json"], "evaluation_interval": "5m", "tests": [case]}
    (tmp_path / "story.json").write_text(json.dumps(story))
    command = [chart_promtool(), "test", "rules", "story.json"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
