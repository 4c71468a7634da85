"""Values of the Kubeflow Pipelines chart."""

from typing import Annotated, Any

from pydantic import Field

from tools.chart.data_values import (
    Bucket,
    Word,
)
from tools.chart.part import (
    WITHOUT_MODEL_SERVERS,
    Chart,
    Filled,
    Image,
    NetworkPolicy,
    Part,
    Persistence,
    Pod,
    Port,
    Resources,
    SecretKeys,
    sized,
)

KFP = "2.17.0"


def _kfp(name: str) -> Image:
    return Image(registry="ghcr.io", repository=f"kubeflow/{name}", tag=KFP)


class KfpImages(Part):
    """Images of Kubeflow Pipelines, Argo and their helpers."""

    api_server: Image = _kfp("kfp-api-server")
    """The API server."""
    persistence_agent: Image = _kfp("kfp-persistence-agent")
    """Copies the status of Workflows into runs."""
    scheduled_workflow: Image = _kfp("kfp-scheduled-workflow-controller")
    """Starts recurring runs."""
    ui: Image = _kfp("kfp-frontend")
    """The web UI."""
    metadata_envoy: Image = _kfp("kfp-metadata-envoy")
    """Proxies requests from the web UI to the metadata store."""
    driver: Image = _kfp("kfp-driver")
    """Runs before each task."""
    launcher: Image = _kfp("kfp-launcher")
    """Runs in each task."""
    metadata_store: Image = Image(
        registry="gcr.io", repository="tfx-oss-public/ml_metadata_store_server", tag="1.14.0"
    )
    """Stores executions and artifacts."""
    workflow_controller: Image = Image(
        registry="quay.io", repository="argoproj/workflow-controller", tag="v4.0.5"
    )
    """Argo's controller."""
    executor: Image = Image(registry="quay.io", repository="argoproj/argoexec", tag="v4.0.5")
    """Argo's executor, which runs in each Pod of a run."""
    mysql: Image = Image(repository="mysql", tag="8.4.6")
    """The bundled MySQL server."""


class KfpDatabase(Part):
    """MySQL or MariaDB. This version of Kubeflow Pipelines does not work with PostgreSQL."""

    host: Filled = ""
    """Host name of an existing server. If empty, the chart runs its own MySQL."""
    port: Port = 3306
    """Port of the server."""
    user: Word = "kfp"
    """Database user."""
    pipelines_name: Word = "mlpipeline"
    """Name of the database for pipelines and runs."""
    metadata_name: Word = "metadb"
    """Name of the database for executions and artifacts."""
    existing_secret: Filled = ""
    """Secret with the key `password`, and `root-password` for the bundled server. If empty, it is
    generated."""
    persistence: Persistence = Persistence(size="10Gi")
    """Persistent storage of the bundled server."""


class KfpArtifacts(Part):
    """Object store for run artifacts."""

    host: Filled = ""
    """Host name of the server."""
    port: Port = 8333
    """Port of the server."""
    secure: bool = False
    """Connect with TLS."""
    region: str = "us-east-1"
    """Region of the object store."""
    bucket: Bucket = "mlpipeline"
    """Name of an existing bucket."""
    credentials: SecretKeys = SecretKeys()
    """Secret with the object store's credentials. It must exist in each namespace that has runs.
    With an empty `name`, credentials come from the environment, such as an IAM role."""


class Runner(Part):
    """The ServiceAccount `pipeline-runner`, which the Pods of runs use."""

    may_deploy: bool = True
    """Allow pipeline steps to read and write ModelDeployments in this namespace, as the `deploy`
    step requires."""
    restrict: bool = True
    """Install ValidatingAdmissionPolicies that limit the Pods of runs to the Secrets and the
    ServiceAccount of Sluice's steps, and to reporting their own results. They require `argo`, and
    permission to create such policies."""
    secrets: tuple[str, ...] = ()
    """Further Secrets that any run can use, as `NAME`, or as `NAME/KEY` for one variable."""
    service_accounts: tuple[str, ...] = ()
    """Further ServiceAccounts that any run can use."""


class Pipelines(Part):
    """The pipelines `sluice-train` and `sluice-predict`, which users start in the web UI."""

    enabled: bool = True
    """Register the pipelines with a Job on each installation and upgrade."""
    image: str = ""
    """Image of the Job and of the steps, with a tag or digest. Defaults to `sluice-components`."""
    steps: dict[str, dict[str, Any]] = Field(default={})
    """Resources, timeouts and retries by step, like `steps` in cluster.yaml."""
    claims: dict[str, str] = Field(default={})
    """PersistentVolumeClaims to mount in every step, by mount path."""
    source_variables: tuple[Annotated[str, Field(pattern=r"^[A-Z][A-Z0-9_]*$")], ...] = ()
    """Keys of the Secret `sluice-pipeline` that a source can reference, such as `SHOP_PASSWORD`."""


class KfpResources(Part):
    """Requests and limits, by workload."""

    api_server: Resources = sized("100m", "256Mi", "1", "1Gi")
    """The API server."""
    persistence_agent: Resources = sized("20m", "64Mi", "500m", "512Mi")
    """The persistence agent."""
    scheduled_workflow: Resources = sized("20m", "64Mi", "500m", "256Mi")
    """The controller for recurring runs."""
    ui: Resources = sized("20m", "96Mi", "500m", "512Mi")
    """The web UI."""
    metadata_store: Resources = sized("50m", "96Mi", "500m", "512Mi")
    """The metadata store."""
    metadata_envoy: Resources = sized("20m", "64Mi", "500m", "256Mi")
    """The Envoy proxy of the metadata store and the cache."""
    workflow_controller: Resources = sized("50m", "128Mi", "1", "1Gi")
    """Argo's controller."""
    mysql: Resources = sized("100m", "640Mi", "1", "1536Mi")
    """The bundled MySQL server."""
    pipelines: Resources = sized("50m", "128Mi", "1", "512Mi")
    """The Job that registers the pipelines."""


_NOT_TRAINING = [
    {"key": label, "operator": "DoesNotExist"}
    for label in ("workflows.argoproj.io/workflow", "sluice.dev/pipeline", "sluice.dev/retrains")
]
_NOT_SERVING = WITHOUT_MODEL_SERVERS[0]["podSelector"]["matchExpressions"]


class KfpNetwork(NetworkPolicy):
    """Restricts access to Kubeflow, which has no authentication."""

    sources: tuple[dict[str, Any], ...] = (
        {"podSelector": {"matchExpressions": [*_NOT_SERVING, *_NOT_TRAINING]}},
    )
    """Peers that can connect, as in `ingress[].from`. By default, all Pods in the namespace except
    model servers and training Pods. The Pods of runs always reach the metadata store and the
    cache."""


class KfpValues(Chart):
    """A minimal single-user Kubeflow Pipelines 2.17, with the components that v2 pipelines need."""

    images: KfpImages = KfpImages()
    """Images of Kubeflow Pipelines, Argo and their helpers."""
    crds: bool = True
    """Install the CRDs for Argo and recurring runs. Disable it if the cluster already has them."""
    argo: bool = True
    """Run Argo's controller. Disable it if one already watches this namespace."""
    ui: bool = True
    """Run the web UI."""
    cluster_domain: str = "cluster.local"
    """DNS domain of the cluster."""
    database: KfpDatabase = KfpDatabase()
    """MySQL or MariaDB. This version of Kubeflow Pipelines does not work with PostgreSQL."""
    artifacts: KfpArtifacts = KfpArtifacts()
    """Object store for run artifacts."""
    runner: Runner = Runner()
    """The ServiceAccount `pipeline-runner`, which the Pods of runs use."""
    service_account_annotations: dict[str, str] = Field(default={})
    """Annotations of the ServiceAccounts that use the object store, for example to bind them to an
    IAM role. These are `pipeline-runner`, `ml-pipeline` and `ml-pipeline-ui`."""
    pipelines: Pipelines = Pipelines()
    """The pipelines `sluice-train` and `sluice-predict`, which users start in the web UI."""
    caching: bool = True
    """Reuse the results of earlier runs with the same inputs."""
    pod: Pod = Pod(run_as_user=1000)
    """Pod scheduling, metadata and user ID. MySQL always runs as user 999."""
    resources: KfpResources = KfpResources()
    """Requests and limits, by workload."""
    network_policy: KfpNetwork = KfpNetwork()
    """Restricts access to the Pods."""
