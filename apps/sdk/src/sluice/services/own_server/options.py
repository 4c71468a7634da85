"""What a user knows about their own model server."""

from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import Any


@dataclass(frozen=True, slots=True)
class Server:
    """A model server of your own, for `Client.deploy` and `Client.write_deployment`.

    The next version of an existing deployment needs only `version`, and `url` or `image`.
    """

    url: str = ""
    """The URL for predictions, such as `http://localhost:8000/predict`."""
    _: KW_ONLY
    request: Any = field(default=None, repr=False)
    """The body of one request: a dict or list, JSON text, a form such as `a=1&photo=@FILE`, or a
    file. A text or file can have several, one per line. The draft is checked on each.
    """
    response: Any = field(default=None, repr=False)
    """A saved response to each request. With it, no request is sent."""
    version: str = ""
    """Your name for this version. A new deployment starts with `1`."""
    candidate: str = ""
    """The URL or image of a second version, which is judged against this one."""
    candidate_version: str = ""
    """Your name for the second version. Defaults to `2`."""
    image: str = ""
    """An image to run, as `NAME@sha256:DIGEST`. Its port and path are those of `url`."""
    secret: str = ""
    """The name of the Secret with the server's credentials."""
    allow_mirroring: bool = False
    """Whether Sluice may send copies of requests and probes, which repeat their side effects."""
    log_only: bool = False
    """Whether you only log its predictions with `Client.log`, instead of passing `url`."""
    random_split: bool = False
    """With `log_only`, whether your router sends each request to one version, at random."""
    classes: Sequence[Any] = ()
    """All classes, in the order of the server's probabilities."""
    objective: str = ""
    """`classify`, `detect`, `score` or `amount`, or `feedback` for a service without labels."""
    rating_scale: Sequence[Any] = ()
    """With `feedback`, the lowest and highest rating. Unset for clicks or revenue."""
    positive: Any = ""
    """The class of interest, if there are two."""
    rows: str = ""
    """The JMESPath expression for the rows of a request, instead of the detected one."""
    request_id: str = ""
    """The expression for an ID in the request, which labels then use instead of a header's."""
    prediction: str = ""
    """The expression for the predictions of a response."""
    score: str = ""
    """The expression for the probability of `positive`, or those of all classes."""
    confidence: str = ""
    """The expression for the probability of the predicted class."""
    sample: Any = field(default=None, repr=False)
    """A DataFrame, path or URL with typical rows. It adds segments and drift detection."""
    target: str = ""
    """The sample's column with the labels."""
    predicted: str = ""
    """Its column with the server's predictions. The monitor compares later errors with these."""
    features: Sequence[str] = ()
    """Its input columns in order, if requests do not name them."""
    slices: Sequence[str] = ()
    """Its columns whose segments are judged separately."""
    personal: Sequence[str] = ()
    """Its columns with personal data, whose values are not stored."""
    source: Mapping[str, str] = field(default_factory=dict)
    """How to read the sample, as in the project file's `source`."""
    sample_to: str = ""
    """A folder or `s3://` URI for the sample's profile, instead of the installation's store."""
