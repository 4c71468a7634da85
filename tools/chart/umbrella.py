"""Values of the umbrella chart: its subcharts and the connections between them."""

from pydantic import Field

from tools.chart.backup_values import BackupValues
from tools.chart.console_values import ConsoleValues
from tools.chart.data_values import (
    Archive,
    Artifacts,
    LedgerValues,
    MlflowValues,
    ObjectStoreValues,
    PostgresqlValues,
    Server,
)
from tools.chart.feature_values import FeatureFillValues, ValkeyValues
from tools.chart.front_values import FrontValues
from tools.chart.kfp_values import KfpArtifacts, KfpValues
from tools.chart.label_values import LabelImportValues
from tools.chart.operator_values import LedgerToken, OperatorSettings
from tools.chart.operator_values import Values as OperatorValues
from tools.chart.part import Global, Part, SecretKeys
from tools.chart.stack_values import Packages, SeldonValues
from tools.chart.training_values import TrainingValues
from tools.chart.watching_values import DashboardsValues, PrometheusValues

RELEASE = "{{ .Release.Name }}"
PIPELINE = "sluice-pipeline"
"""Name of the Secret and ConfigMap that pipeline steps read. Must match
sluice_pipelines.settings."""
OPERATORS_SECRET = "{{ tpl .Values.ledgerToken.existingSecret . }}"
"""The Secret with the operator's ledger token, which also contains the model servers' token."""
STORE = SecretKeys(name=f"{RELEASE}-object-store")
READER = SecretKeys(name=f"{RELEASE}-object-store-reader")
ARTIFACTS = SecretKeys(name=f"{RELEASE}-object-store-artifacts")
"""Model servers and pipeline steps run a team's code, so these users cannot write packages."""
TRAINING = (
    '{{ if eq (tpl .Values.artifacts.credentials.name .) (print .Release.Name "-object-store") }}'
    + RELEASE
    + "-object-store-training{{ end }}"
)
"""The Secret of the user that training has, if the bundled store generates its Secrets."""


class Umbrella(Part):
    """The complete Sluice stack. Each component is a subchart and accepts that chart's values."""

    global_: Global = Field(default=Global(), alias="global")
    """Values that apply to all subcharts."""
    operator: OperatorValues = OperatorValues(
        settings=OperatorSettings(
            prometheus_url=f"http://{RELEASE}-prometheus:9090",
            ledger=f"http://{RELEASE}-ledger.{{{{ .Release.Namespace }}}}:8080",
            serving_token_secret=OPERATORS_SECRET,
            mlflow_url=f"http://{RELEASE}-mlflow:5000",
        ),
        ledger_token=LedgerToken(existing_secret=f"{RELEASE}-ledger", key="operator-token"),
    )
    """The operator."""
    postgresql: PostgresqlValues = PostgresqlValues()
    """PostgreSQL for the ledger and MLflow. Disable it to use an existing server."""
    object_store: ObjectStoreValues = Field(
        default=ObjectStoreValues(pipeline_secret=PIPELINE), alias="object-store"
    )
    """The object store. Disable it to use an existing one."""
    ledger: LedgerValues = LedgerValues(
        database=Server(
            name="ledger",
            user="ledger",
            host=f"{RELEASE}-postgresql",
            existing_secret=f"{RELEASE}-postgresql-ledger",
        ),
        archive=Archive(endpoint=f"http://{RELEASE}-object-store:8333", credentials=STORE),
    )
    """The ledger."""
    mlflow: MlflowValues = MlflowValues(
        database=Server(
            name="mlflow",
            user="mlflow",
            host=f"{RELEASE}-postgresql",
            existing_secret=f"{RELEASE}-postgresql-mlflow",
        ),
        artifacts=Artifacts(
            endpoint=f"http://{RELEASE}-object-store:8333",
            credentials=STORE,
            restricted_secret=TRAINING,
        ),
    )
    """MLflow."""
    prometheus: PrometheusValues = PrometheusValues()
    """Prometheus. Set `server: false` to install only the rules."""
    grafana_dashboards: DashboardsValues = Field(
        default=DashboardsValues(enabled=False), alias="grafana-dashboards"
    )
    """Dashboards for an existing Grafana."""
    seldon: SeldonValues = SeldonValues(
        packages=Packages(endpoint=f"http://{RELEASE}-object-store:8333", credentials=READER),
        ledger_token=LedgerToken(existing_secret=f"{RELEASE}-ledger", key="serving-token"),
    )
    """Seldon Core 2. Install Seldon's own charts first."""
    kfp: KfpValues = KfpValues(
        artifacts=KfpArtifacts(host=f"{RELEASE}-object-store", credentials=ARTIFACTS)
    )
    """A minimal Kubeflow Pipelines."""
    valkey: ValkeyValues = ValkeyValues()
    """The online store for feature views. Also set `seldon.featureStore.existingSecret`."""
    feature_fill: FeatureFillValues = FeatureFillValues()
    """The scheduled fill of the online store."""
    label_import: LabelImportValues = LabelImportValues()
    """Scheduled imports of labels from databases and lake tables."""
    training: TrainingValues = TrainingValues()
    """Defaults for `sluice train --namespace`."""
    backup: BackupValues = BackupValues()
    """Backups of the databases, the buckets and Sluice's Kubernetes objects."""
    front: FrontValues = FrontValues()
    """Access from outside the cluster, with TLS and login. Disabled until you set a host."""
    console: ConsoleValues = ConsoleValues()
    """The web console. It is installed if `front.hosts.console` is set."""
