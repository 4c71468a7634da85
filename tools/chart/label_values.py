"""Values of the CronJobs that import labels."""

from typing import Annotated

from pydantic import Field

from tools.chart.part import Account, Image, Part, Pod, Resources, sized


class LabelSource(Part):
    """The arguments of one `sluice ledger label --incremental`."""

    name: Annotated[str, Field(pattern=r"^[a-z0-9]([-a-z0-9]{0,18}[a-z0-9])?$")]
    """Names the CronJob RELEASE-labels-NAME."""
    path: Annotated[str, Field(min_length=1)]
    """URL of a database, a folder or a lake table. Write a password as `$VARIABLE`."""
    query: str = ""
    """SELECT statement or table name, for a database."""
    watermark: str = ""
    """Column that increases whenever a label is added or changed."""
    schedule: str = ""
    """Replaces `labelImport.schedule`."""
    args: tuple[str, ...] = ()
    """Further options, such as `--deployment=risk` or `--source=catalog=lake`."""


class LabelImportValues(Part):
    """Scheduled imports of labels."""

    sources: tuple[LabelSource, ...] = ()
    """One CronJob each, with `name`, `path` and optionally `query`, `watermark`, `schedule` and
    `args`. Variables come from the ConfigMap and the Secret of the pipeline steps."""
    schedule: Annotated[str, Field(min_length=1)] = "17 * * * *"
    """Cron schedule, in UTC."""
    deadline_seconds: Annotated[int, Field(ge=60, le=86_400)] = 21_600
    """Timeout in seconds. The next run resumes an import that was stopped."""
    image: Image = Image(repository="sluice-components")
    """Image that contains the `sluice` command."""
    resources: Resources = sized("250m", "512Mi", "2", "2Gi")
    """Resources of an import. It sorts rows on the node's disk."""
    service_account: Account = Account()
    """ServiceAccount of the Jobs. It needs no Kubernetes permissions."""
    pod: Pod = Pod()
    """Pod scheduling, metadata and user ID."""
