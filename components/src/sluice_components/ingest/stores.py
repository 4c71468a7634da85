"""The file systems that hold sources: the local disk, S3, Google Cloud Storage, Azure and HDFS."""

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta
from typing import Any, ClassVar, Final
from urllib.parse import urlsplit

from pyarrow import fs
from sluice_base.masking import hide_passwords
from typing_extensions import override

from sluice_components.credentials import find_secret, read_secret_files
from sluice_components.errors import SourceError, StoreUnavailableError
from sluice_components.ingest.s3_connection import S3Connection
from sluice_components.object_store import disable_extra_checksums, read_store_settings

_OTHER_REGION: Final = re.compile(r"bucket is located in '([\w-]+)'")
"""Matches Arrow's report of the `x-amz-bucket-region` header. Arrow does not follow it."""
_RETRY_SECONDS: Final = 15
"""How long Google's client retries a request. Its default is 15 minutes."""


class Store:
    """The local disk, and the base class of the other file systems.

    A store connects when it is first used. Its pickle has no credentials, so another process
    connects with its own.
    """

    settings: ClassVar[str] = ""
    """What to check if the store is unavailable."""

    def __init__(self, root: str = "") -> None:
        self.root = root
        """The start of all addresses in this store."""
        self._system: fs.FileSystem | None = None

    @override
    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.root,)

    @property
    def system(self) -> fs.FileSystem:
        """Arrow's client."""
        if self._system is None:
            self._system = self._connect()
        return self._system

    def to_path(self, address: str) -> str:
        """Return the path by which the client knows an address."""
        return address.removeprefix(self.root)

    def to_address(self, path: str) -> str:
        """Return the address of one of the client's paths."""
        return self.root + path

    def inspect(self, address: str) -> fs.FileInfo:
        """Return whether there is a file, a folder or nothing at an address."""
        return self.system.get_file_info(self.to_path(address))

    def open(self, path: str) -> Any:
        """Open a file as a seekable stream."""
        return self.system.open_input_file(path)

    @contextmanager
    def explain_errors(self, address: str) -> Iterator[None]:
        """Convert the client's errors to those that name the address and a remedy."""
        try:
            yield
        except OSError as error:
            if not self.root:
                raise SourceError(
                    f"{address}: cannot be read: {error}", code="UnreadableFile"
                ) from error
            what = hide_passwords(str(error).strip().partition("\n")[0])
            raise StoreUnavailableError(
                f"{address}: the object store is unavailable: {what}",
                hint=f"check {self.settings}",
                code="ObjectStoreUnavailable",
            ) from error

    def _connect(self) -> fs.FileSystem:
        return fs.LocalFileSystem()


class S3Store(Store):
    """Amazon S3 or a compatible store, configured by the AWS variables or the AWS profile."""

    settings = "AWS_ENDPOINT_URL, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"

    def __init__(self, root: str = "s3://", region: str = "") -> None:
        super().__init__(root)
        self.region = region
        """The bucket's region, if it is not the configured one."""
        self._connection: S3Connection | None = None

    @override
    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.root, self.region)

    @property
    @override
    def system(self) -> fs.FileSystem:
        return self._find_connection().connect()

    @override
    def inspect(self, address: str) -> fs.FileInfo:
        try:
            return super().inspect(address)
        except OSError as error:
            if (region := _OTHER_REGION.search(str(error))) is None:
                raise
        self.region, self._connection = region[1], None
        return super().inspect(address)

    @override
    def open(self, path: str) -> Any:
        return self._find_connection().open(path)

    def _find_connection(self) -> S3Connection:
        if self._connection is None:
            prepare_s3_login()
            self._connection = S3Connection(read_store_settings(), self.region)
        return self._connection


class _GoogleStore(Store):
    settings = "GOOGLE_APPLICATION_CREDENTIALS, or run `gcloud auth application-default login`"

    @override
    def _connect(self) -> fs.FileSystem:
        options: dict[str, Any] = {"retry_time_limit": timedelta(seconds=_RETRY_SECONDS)}
        if emulator := os.environ.get("STORAGE_EMULATOR_HOST"):
            scheme, _, host = emulator.rstrip("/").rpartition("://")
            options |= {"anonymous": True, "endpoint_override": host, "scheme": scheme or "http"}
        return fs.GcsFileSystem(**options)


class _AzureStore(Store):
    """Reads `abfs://container/path` and `abfs://container@account.dfs.core.windows.net/path`."""

    settings = (
        "AZURE_STORAGE_ACCOUNT_NAME, and AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN"
    )

    @override
    def to_path(self, address: str) -> str:
        return self._container + address.removeprefix(self.root)

    @override
    def to_address(self, path: str) -> str:
        return self.root + path.removeprefix(self._container)

    @property
    def _container(self) -> str:
        return urlsplit(self.root).netloc.partition("@")[0]

    @override
    def _connect(self) -> fs.FileSystem:
        account, _, domain = urlsplit(self.root).netloc.partition("@")[2].partition(".")
        if not (account := account or os.environ.get("AZURE_STORAGE_ACCOUNT_NAME", "")):
            raise SourceError(
                f"{self.root}: the storage account is unknown",
                hint="set AZURE_STORAGE_ACCOUNT_NAME, or use"
                f" {self.root}@ACCOUNT.dfs.core.windows.net/…",
                code="MissingVariable",
            )
        options = dict[str, str]()
        if key := find_secret("AZURE_STORAGE_ACCOUNT_KEY"):
            options["account_key"] = key
        elif token := find_secret("AZURE_STORAGE_SAS_TOKEN"):
            options["sas_token"] = f"?{token.removeprefix('?')}"
        endpoint = urlsplit(os.environ.get("AZURE_STORAGE_ENDPOINT", ""))
        for service in ("blob", "dfs") if endpoint.netloc or domain else ():
            # Arrow puts the account before an authority that starts with a dot, or else after it.
            cloud = f".{service}.{domain.partition('.')[2]}"
            options[f"{service}_storage_authority"] = endpoint.netloc or cloud
            options[f"{service}_storage_scheme"] = endpoint.scheme or "https"
        return fs.AzureFileSystem(account, **options)


class _HadoopStore(Store):
    """Uses a client that needs neither Java nor an installation of Hadoop, unlike Arrow's own."""

    settings = "the address of the name node, HADOOP_CONF_DIR and your Kerberos ticket"

    @override
    def _connect(self) -> fs.FileSystem:
        try:
            from hdfs_native.fsspec import HdfsFileSystem  # noqa: PLC0415 - an extra
        except ModuleNotFoundError as error:
            raise refuse_missing_extra(self.root, "hdfs", error) from error
        url = urlsplit(self.root)
        retries = {"dfs.client.failover.max.attempts": "4"}  # the default takes minutes to fail
        return fs.PyFileSystem(fs.FSSpecHandler(HdfsFileSystem(url.hostname, url.port, **retries)))


_STORES: Final[dict[str, type[Store]]] = {
    "s3": S3Store,
    "gs": _GoogleStore,
    "abfs": _AzureStore,
    "abfss": _AzureStore,
    "hdfs": _HadoopStore,
}
_WITH_SERVER: Final = (_AzureStore, _HadoopStore)
"""The stores whose client depends on the part of the address that follows the scheme."""


def is_in_store(address: str) -> bool:
    """Return whether an address is a path on the local disk or in another file system."""
    scheme, is_url, _ = address.partition("://")
    return not is_url or scheme in _STORES


def find_store(address: str) -> Store:
    """Return the file system of an address, without connecting to it.

    Raises:
        SourceError: The URL scheme is not that of a file system.
    """
    scheme, is_url, rest = address.partition("://")
    if not is_url:
        return Store()
    if (kind := _STORES.get(scheme)) is None:
        raise SourceError(
            f"{hide_passwords(address)}: unsupported URL scheme",
            hint="use a local file, s3://, gs://, abfs://, hdfs://, https:// or a database",
            code="UnsupportedScheme",
        )
    return kind(f"{scheme}://{rest.partition('/')[0] if kind in _WITH_SERVER else ''}")


def refuse_missing_extra(title: str, extra: str, error: ImportError) -> SourceError:
    """Return the error for a source whose library is not installed."""
    return SourceError(
        f"{title}: this source requires the package {error.name}",
        hint=f"install Sluice with the extra `{extra}`, as in `pip install 'sluice[{extra}] @"
        " git+URL'`",
        code="MissingExtra",
    )


def prepare_s3_login() -> None:
    """Set the variables that S3 clients read."""
    read_secret_files()
    disable_extra_checksums()
