"""The client for a local installation or a cluster."""

from sluice._approvals import Approvals
from sluice._audit import AuditLogIntegrity, AuditQuestions
from sluice._batches import Batches
from sluice._deployments import Deployments
from sluice._erasures import Erasures
from sluice._features import Features
from sluice._monitoring import Monitoring
from sluice._notifications import Notifications
from sluice._operations import Operations
from sluice._predictions import Predictions
from sluice._reviews import Reviews
from sluice._stages import Stages
from sluice._storage import Storage
from sluice._tokens import Tokens
from sluice._training import Training


class Client(
    Training,
    Features,
    Batches,
    Stages,
    Deployments,
    Approvals,
    Predictions,
    Monitoring,
    Reviews,
    Erasures,
    Tokens,
    Notifications,
    Operations,
    Storage,
    AuditLogIntegrity,
    AuditQuestions,
):
    """A client for one installation of Sluice: local mode, or a namespace of a cluster.

    Without `namespace`, `context` and `kubeconfig`, the client uses local mode. Creating a client
    does not connect to anything.

    Args:
        home: The state directory of local mode. Defaults to `SLUICE_HOME`, or `.sluice`.
        workspace: The folder for local artifacts and the local model registry. Defaults to
            `build/sluice`.
        namespace: The namespace of Sluice and its deployments. Defaults to that of the context.
        context: The name of a kubeconfig context.
        kubeconfig: The path of a kubeconfig file.
    """
