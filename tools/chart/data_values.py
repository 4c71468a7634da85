"""Values of the storage charts: PostgreSQL, the object store, the ledger and MLflow."""

from typing import Annotated, Any, Literal

from pydantic import Field
from sluice_base.version import VERSION
from sluice_ledger.archive.policy import Rate
from sluice_ledger.server.settings import Settings

from tools.chart.part import (
    Account,
    Chart,
    Count,
    Disruption,
    Filled,
    Image,
    Monitor,
    Name,
    NetworkPolicy,
    Part,
    Persistence,
    Pod,
    Port,
    Resources,
    SecretKeys,
    UnauthenticatedNetwork,
    Url,
    sized,
)
from tools.chart.process import settings_part

Word = Annotated[str, Field(pattern=r"^[a-z][a-z0-9_]{0,62}$")]
Bucket = Annotated[str, Field(pattern=r"^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$")]

Origin = Annotated[str, Field(pattern=r"^(\*|https?://[^\s,/]+)$")]
"""A browser origin: scheme, host and port, without a path."""


class Database(Part):
    """A database, and the role that owns it."""

    name: Word
    """Name of the database, and of its owner."""
    existing_secret: Filled = ""
    """Secret with the owner's password in the key `password`. If empty, a password is generated
    once and kept."""


class PostgresqlValues(Chart):
    """A single PostgreSQL 15 server with the databases of the ledger and MLflow."""

    image: Image = Image(repository="postgres", tag="15.14-bookworm")
    """Image that contains the PostgreSQL binaries. Its entrypoint is not used."""
    pod: Pod = Pod(run_as_user=999)
    """Pod scheduling, metadata and user ID."""
    databases: tuple[Database, ...] = (Database(name="ledger"), Database(name="mlflow"))
    """Databases to create when the Pod starts, unless they exist. They are never dropped."""
    existing_secret: Filled = ""
    """Secret with the administrator's password in the key `password`. If empty, a password is
    generated once and kept."""
    settings: dict[str, str] = Field(
        default={
            "shared_buffers": "128MB",
            "max_connections": "100",
            "max_locks_per_transaction": "128",
        }
    )
    """Server settings, as in postgresql.conf. The locks suffice to restore a ledger of 90 days."""
    persistence: Persistence = Persistence(size="10Gi")
    """Persistent storage, which is kept on uninstall."""
    resources: Resources = sized("250m", "384Mi", "2", "1Gi")
    """Resources of the server."""
    network_policy: NetworkPolicy = NetworkPolicy(
        sources=({"podSelector": {"matchLabels": {"app.kubernetes.io/part-of": "sluice"}}},)
    )
    """Restricts access to the server. By default, only Sluice Pods in its namespace can connect."""


class Buckets(Part):
    """Buckets that a Job creates through the S3 API."""

    names: tuple[Bucket, ...] = ("mlflow", "mlpipeline")
    """Buckets to create. They are never deleted."""
    image: Image = Image(repository="sluice-mlflow", tag=VERSION)
    """Image that contains Python and boto3."""
    resources: Resources = sized("50m", "96Mi", "500m", "256Mi")
    """Resources of the Job."""


class ObjectStoreValues(Chart):
    """A single-server S3 object store (SeaweedFS) for MLflow and pipeline artifacts."""

    image: Image = Image(repository="chrislusf/seaweedfs", tag="4.34")
    """Image that contains the `weed` binary."""
    pod: Pod = Pod(run_as_user=1000)
    """Pod scheduling, metadata and user ID."""
    credentials: SecretKeys = SecretKeys()
    """Secret with the credentials of the administrator. If it has no name, credentials are
    generated once and kept. The Secrets `NAME-reader`, `NAME-artifacts` and `NAME-training` add
    restricted users."""
    artifact_buckets: tuple[Bucket, ...] = ("mlpipeline",)
    """The only buckets that the user in the Secret `NAME-artifacts` can access."""
    pipeline_secret: Name = ""
    """Name of an additional Secret that gives pipeline steps the generated user of `NAME-training`,
    as `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`. If empty, it is not created."""
    region: str = "us-east-1"
    """Region for clients to specify. SeaweedFS ignores it."""
    buckets: Buckets = Buckets()
    """Buckets that a Job creates through the S3 API."""
    volume_size_limit_mb: Annotated[int, Field(ge=64, le=30000)] = 1024
    """Maximum size of a SeaweedFS volume file, in MB."""
    persistence: Persistence = Persistence(size="20Gi")
    """Persistent storage, which is kept on uninstall."""
    resources: Resources = sized("200m", "256Mi", "2", "1Gi")
    """Resources of the server."""
    network_policy: NetworkPolicy = NetworkPolicy()
    """Restricts access to the object store."""


class DatabaseCa(Part):
    """The CA that signed the server's certificate."""

    secret: Filled = ""
    """Secret with the CA certificates, in PEM format."""
    config_map: Filled = ""
    """ConfigMap with the CA certificates, instead of a Secret."""
    key: Annotated[str, Field(pattern=r"^[\w.-]+$")] = "ca.crt"
    """Key of the certificates in the Secret or ConfigMap."""


class Server(Part):
    """Connection settings for an existing database."""

    host: Filled = ""
    """Host name of the server."""
    port: Port = 5432
    """Port of the server."""
    name: Annotated[str, Field(pattern=r"^\w[\w.-]{0,62}$")]
    """Name of the database."""
    user: Annotated[str, Field(pattern=r"^\w[\w.@-]{0,127}$")]
    """Database user. It must own the database."""
    existing_secret: Filled = ""
    """Secret with the database user's password."""
    key: str = "password"
    """Key to read from the Secret."""
    ssl_mode: Literal["disable", "prefer", "require", "verify-ca", "verify-full"] = "prefer"
    """TLS mode of the connection (PostgreSQL's `sslmode`)."""
    ca: DatabaseCa = DatabaseCa()
    """The CA that signed the server's certificate. Without it, `verify-full` uses the image's
    public CAs."""


class Tokens(Part):
    """Tokens that clients authenticate with."""

    existing_secret: Filled = ""
    """Secret with the token digests in the key `tokens.json`. If empty, one token for each type of
    client is generated once and kept."""


class Audit(Part):
    """Signed checkpoints of the audit log."""

    existing_secret: Filled = ""
    """Secret with the signing key in `audit-key`. Defaults to `tokens.existingSecret`. If that
    is empty too, a key is generated once and kept."""
    config_map: bool = True
    """Copy each checkpoint to the ConfigMap `NAME-checkpoints`. Without a copy outside the
    database, truncation of the log cannot be detected."""
    existing_claim: Filled = ""
    """PersistentVolumeClaim to whose file `checkpoints` each checkpoint is also appended."""


class Archive(Part):
    """Daily Parquet folders with every prediction, so that the database can keep a sample."""

    bucket: Annotated[str, Field(pattern=r"^([a-z0-9][a-z0-9.-]{1,61}[a-z0-9])?$")] = ""
    """Existing bucket for the archive. Setting it enables the archive."""
    path: Annotated[str, Field(pattern=r"^([\w.-]+/)*$")] = "predictions/"
    """Path prefix in the bucket. Each ledger needs its own."""
    existing_claim: Filled = ""
    """PersistentVolumeClaim for the archive, instead of a bucket. All replicas mount it."""
    sample_rate: Rate = 1.0
    """Share of the predictions that the database keeps for gates and the monitor."""
    sample_rates: dict[str, Rate] = Field(default={})
    """Other sample rates, by the name of the ModelDeployment."""
    endpoint: Url = ""
    """URL of the object store. If empty, AWS S3 is used."""
    region: str = "us-east-1"
    """Region of the object store."""
    credentials: SecretKeys = SecretKeys()
    """Secret with the object store's credentials. Leave unnamed to use the ServiceAccount's."""


LedgerSettings: Any = settings_part(
    "LedgerSettings",
    Settings,
    without={
        *("database", "tokens_file", "port", "bind", "subject_keys"),
        *("audit_key_file", "checkpoint_file", "checkpoint_config_map"),
        *("archive", "sample_rate", "sample_rates"),
    },
    instead={},
)


class LedgerValues(Chart):
    """The ledger service, which stores each revision's predictions and their labels."""

    replicas: Count = 1
    """Number of replicas. They share the database."""
    image: Image = Image(repository="sluice-ledger")
    """The ledger's image."""
    settings: LedgerSettings = LedgerSettings()
    """Settings of the ledger process."""
    database: Server = Server(name="ledger", user="ledger")
    """Database connection. Requires PostgreSQL 15 or later."""
    tokens: Tokens = Tokens()
    """Tokens that clients authenticate with."""
    subject_key_secret: Filled = ""
    """Secret with the keys for the digests of subjects in `subject-keys`, separated by commas, with
    the current one first. If empty, a key is generated and kept in the database."""
    archive: Archive = Archive()
    """Daily Parquet folders with every prediction, so that the database can keep a sample."""
    audit: Audit = Audit()
    """Signed checkpoints of the audit log."""
    service_account: Account = Account()
    """ServiceAccount of the Pods. It can only update the ConfigMap of checkpoints."""
    resources: Resources = sized("200m", "192Mi", "2", "512Mi")
    """Resources of each replica."""
    disruption_budget: Disruption = Disruption()
    """PodDisruptionBudget, which limits evictions during node drains."""
    network_policy: NetworkPolicy = NetworkPolicy()
    """Restricts access to the ledger."""
    service_monitor: Monitor = Monitor()
    """Scraping through the Prometheus Operator."""


class Artifacts(Part):
    """Artifact storage."""

    endpoint: Url = ""
    """URL of the object store. If empty, AWS S3 is used."""
    region: str = "us-east-1"
    """Region of the object store."""
    bucket: Bucket = "mlflow"
    """Bucket for artifacts. On AWS S3, you must set it to a bucket that you own."""
    path: Annotated[str, Field(pattern=r"^([\w.-]+/)*$")] = "artifacts/"
    """Path prefix in the bucket."""
    credentials: SecretKeys = SecretKeys()
    """Secret with the object store's credentials. Leave unnamed to use the ServiceAccount's."""
    restricted_secret: Filled = ""
    """Secret, with the same keys, of a user who cannot write packages. If it is set, MLflow uses
    it, and only the write-once publisher uses `credentials`."""
    require_write_once: bool = True
    """Refuse values that give MLflow or Kubeflow's steps the Secret in `credentials`, with which
    training could replace a package. Only the umbrella chart reads this value."""


class MlflowValues(Chart):
    """MLflow's tracking server and model registry, backed by PostgreSQL and an object store."""

    replicas: Count = 1
    """Number of replicas. They share the database."""
    image: Image = Image(repository="sluice-mlflow")
    """Sluice's MLflow image, which includes psycopg and boto3."""
    workers: Count = 1
    """Number of worker processes per replica."""
    allowed_hosts: tuple[str, ...] = ("localhost:*", "127.0.0.1:*")
    """Host headers that MLflow accepts, in addition to the names of its Service."""
    allowed_origins: tuple[Origin, ...] = ()
    """Additional CORS origins that can search and write from a browser, such as
    `https://portal.example.com`. MLflow's own UI at `allowedHosts` is always allowed."""
    database: Server = Server(name="mlflow", user="mlflow")
    """Database connection. Requires PostgreSQL 15 or later."""
    artifacts: Artifacts = Artifacts()
    """Artifact storage. Clients download artifacts from it directly."""
    service_account: Account = Account()
    """ServiceAccount of the Pods. It has no permissions."""
    resources: Resources = sized("250m", "640Mi", "2", "1536Mi")
    """Resources of each replica."""
    publisher_resources: Resources = sized("10m", "64Mi", "1", "256Mi")
    """Resources of the publisher in each replica."""
    disruption_budget: Disruption = Disruption()
    """PodDisruptionBudget, which limits evictions during node drains."""
    network_policy: UnauthenticatedNetwork = UnauthenticatedNetwork()
    """Restricts access to MLflow, which has no authentication."""
