"""The addresses of brokers and topics: `kafka://HOST:PORT[,HOST:PORT]/TOPIC`."""

import re
from dataclasses import dataclass
from typing import Final, Self

from sluice_topics.errors import TopicError

SCHEMES: Final = ("kafka://", "kafkas://")
_DEFAULT_PORT: Final = 9092
_SERVER: Final = re.compile(r"([\w.-]+|\[[0-9A-Fa-f:.]+\])(?::([0-9]{1,5}))?", re.ASCII)
_NAME: Final = re.compile(r"(?!\.{1,2}$)[A-Za-z0-9._-]{1,249}")
_FORM: Final = "Write kafka://HOST:PORT/TOPIC, or kafkas://HOST:PORT/TOPIC for TLS"


def is_topic(path: str) -> bool:
    """Return whether a path has the scheme of a topic."""
    return path.lower().startswith(SCHEMES)


@dataclass(frozen=True, slots=True)
class Brokers:
    """The bootstrap servers of a cluster."""

    servers: tuple[str, ...]
    """Each as HOST:PORT."""
    uses_tls: bool = False

    @classmethod
    def parse(cls, url: str) -> Self:
        """Parse `kafka://HOST:PORT[,HOST:PORT]`.

        Raises:
            TopicError: The address is invalid or contains credentials.
        """
        # the text is not repeated in the messages, because it may contain a password
        if "@" in url or "?" in url:
            raise TopicError(
                "A Kafka address must not contain credentials or options. "
                "Set SLUICE_KAFKA_USERNAME and SLUICE_KAFKA_PASSWORD instead",
                code="InvalidTopicAddress",
            )
        scheme, _, rest = url.partition("://")
        servers = []
        for server in rest.removesuffix("/").split(","):
            found = _SERVER.fullmatch(server)
            if not is_topic(url) or not found or not 0 < int(found[2] or 1) < 2**16:
                message = f"The address of the Kafka brokers is invalid. {_FORM}"
                raise TopicError(message, code="InvalidTopicAddress")
            servers.append(f"{found[1]}:{found[2] or _DEFAULT_PORT}")
        return cls(tuple(servers), scheme.lower() == "kafkas")

    def __str__(self) -> str:  # type: ignore[explicit-override]  # needs Python 3.12
        return SCHEMES[self.uses_tls] + ",".join(self.servers)


@dataclass(frozen=True, slots=True)
class Topic:
    """A topic and its cluster."""

    brokers: Brokers
    name: str

    def __post_init__(self) -> None:
        if not _NAME.fullmatch(self.name):
            raise TopicError(
                f"{self.name!r} is not a valid topic name. "
                "Use up to 249 letters, digits, periods, underscores and hyphens",
                code="InvalidTopicAddress",
            )

    @classmethod
    def parse(cls, url: str) -> Self:
        """Parse `kafka://HOST:PORT[,HOST:PORT]/TOPIC`.

        Raises:
            TopicError: The address is invalid, contains credentials or has no topic.
        """
        scheme, _, rest = url.partition("://")
        servers, _, name = rest.partition("/")
        brokers = Brokers.parse(url if "@" in url or "?" in url else f"{scheme}://{servers}")
        if not name:
            raise TopicError(f"{brokers} has no topic name. {_FORM}", code="InvalidTopicAddress")
        return cls(brokers, name)

    def __str__(self) -> str:  # type: ignore[explicit-override]  # needs Python 3.12
        return f"{self.brokers}/{self.name}"
