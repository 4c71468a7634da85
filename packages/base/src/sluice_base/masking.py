"""Find and hide the passwords and keys in addresses and connection strings.

Every search is bounded or stops at the next address, so the time is linear in the length of a text.
"""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import pairwise
from typing import Final
from urllib.parse import unquote

from sluice_base.text import Text

Span = tuple[int, int]

HIDDEN: Final = "***"
"""The replacement for a secret."""
VARIABLE: Final = re.compile(r"\$\{?([A-Z][A-Z0-9_]*)\b\}?")
"""Matches a reference to an environment variable, which is not a secret itself."""

_DATABASES: Final = (
    "postgres|mysql|mariadb|mssql|sqlserver|oracle|redis|mongodb|snowflake|redshift|clickhouse"
    "|cockroachdb|trino|db2"
)
_DATABASE_SCHEME: Final = re.compile(rf"({_DATABASES})[\w+]*$", re.IGNORECASE)
_WEB_SCHEME: Final = re.compile(r"(https?|s3)$", re.IGNORECASE)
_AZURE_SCHEMES: Final = ("wasb", "wasbs", "abfs", "abfss")
"""The schemes that have a container instead of a user."""
_LONGEST_SCHEME: Final = 40
_URL_END: Final = re.compile(r"\n|\"(?=[\s,:;}\])])|</")
_AUTHORITY: Final = re.compile(r"[^/\s?#]*@")
_USER: Final = re.compile(r"[^/\s?#:\[]*:")
_OPEN_PASSWORD: Final = re.compile(r"[^/\s?#:@\[]*:(?![\d$])[^/\s@,]*")
"""Matches `ann:PW` before a `://` that is part of the password."""
_PORT: Final = re.compile(
    r"(\d{0,5}|\$\{?\w+\}?)(?=[/?#]|,[\w.-]+[:/]|;\w+=|[,;:.'\")\]>]{0,3}(?:\s|$))"
)
_HTTP_PORTS: Final = range(80, 65536)
_NEXT_PARAMETER: Final = re.compile(r"[?&;][\w.$-]{1,64}=")
_UNSPACED: Final = re.compile(r"\S*")
_SPACED_PASSWORD: Final = re.compile(r"(?!\s)(?:(?!:/)[^@]){1,128}@")
_SPACED_NUMBER: Final = re.compile(r"\d+ [^@/:]{1,128}@(?=[\w.-]+(?:/|:\d))")

_HOST: Final = r"(?!sha256:)(?P<host>[a-z][\w.-]{0,253}|\d{1,3}(?:\.\d{1,3}){3}|\$\{?\w{1,64}\}?)"
_SERVER: Final = rf"(?:(?:tcp|unix)\(|{_HOST}(?P<port>:\d{{2,5}}\b|(?=[/?])))"
_NOT_A_USER: Final = r"(?!(?:jdbc|sqlite|mailto|oidc):|[\w.-]{0,64}\d\d:\d\d[\d:.+Z-]{0,20}@)"
_NAME: Final = (
    rf"(?:(?:{_DATABASES}|http)[\w+]{{0,20}}:/|//)?{_NOT_A_USER}"
    r"(?P<login>(?:[^\W\d]|\$)[\w.@+{}-]{0,63}:(?![/\\\s])"
    r"(?!(?-i:[a-z\d._-]{1,64}/[a-z\d._/-]{0,190}@))"
)
"""Matches `ann:` without a scheme, unless a time or a lowercase path follows the colon."""
_LETTER: Final = r"(?:(?!:/)\S)"
_START: Final = r"(?<![^\s'\"`(=])"
_IN_TEXT: Final = tuple(
    re.compile(pattern, re.IGNORECASE)
    for pattern in (
        rf"{_START}{_NAME}{_LETTER}{{1,256}}?@){_SERVER}",
        (
            rf"{_START}(?P<login>\w{{1,64}}/[^\s/]{{1,128}}?@)"
            r"(?=(?://)?[\w.-]{1,253}:\d{4,5}(?:[/:\s]|$)|\(DESCRIPTION)"
        ),
        r"jdbc:oracle:\w{1,8}:(?P<login>[^\s/@:]{1,64}/(?:\"[^\"]{1,128}\"|[^\s@]{1,128})@)",
    )
)
"""Match `ann:PW@db/shop`, Oracle's `ann/PW@db:1521/shop`, and the latter in a JDBC URL."""
_SPACED_ADDRESS: Final = re.compile(rf"{_NAME}[^:\n]{{1,128}}?@){_SERVER}", re.IGNORECASE)
_BARE_ADDRESS: Final = re.compile(
    rf"{_NAME}(?!(?:(?-i:[a-z]+)|v?\d+)@(?!localhost)[\w-]+$){_LETTER}{{1,256}}@){_HOST}$",
    re.IGNORECASE,
)
"""Matches `ann:PW@db`, which in a longer text could be a mail address after a label."""
_EXAMPLE: Final = re.compile(r"\w+:\$[A-Z]+_PASSWORD@")
"""Matches the reference that error messages recommend, which must stay readable."""
_DATA_FILE: Final = re.compile(
    r"\S{0,256}?(\*|\.(csv|tsv|txt|jsonl?|ndjson|parquet|pq|avro|orc|feather|arrow|xls[xbm]?|ods"
    r"|db|sqlite3?|gz|bz2|xz|zst|zip|ya?ml|py|pkl|joblib)(?![\w./-]))",
    re.IGNORECASE,
)

_KEYWORDS: Final = r"(?:ssl|pg)?(?:password|passwd)|pwd"
_PARAMETER: Final = re.compile(
    r"(?:[?&;#]|%3B|%26|%3F|(?<=odbc_connect=))(?:[ +]|%20){0,3}"
    r"(?P<name>[\w.$\[\]-]{1,64})(?:=|(?P<encoded>%3D))"
    rf"|(?:(?<![\w/.$\\-])|(?<=%20))(?P<keyword>{_KEYWORDS}|(?:account|sharedaccess)key)"
    r"(?: = ?|=|(?P<encoded_keyword>%3D))",
    re.IGNORECASE,
)
"""Matches the start of a query parameter, which may be encoded, or of a keyword as in libpq."""
_QUOTED: Final = r"\{[^}]{0,1024}\}|'(?:[^'\\]|\\.){0,1024}'|\"[^\"\s][^\"]{0,1024}\"(?![^\s;&])"
_NO_END: Final = r";(?![\w +]{0,64}(?:=|&|$))|'(?![,.:)]?(?:\s|$))"
_PLAIN_VALUE: Final = re.compile(rf"{_QUOTED}|(?:[^&;'\s\"<>]|{_NO_END})*")
_KEYWORD_VALUE: Final = re.compile(rf"{_QUOTED}|(?:[^;'\s\"]|{_NO_END})*")
_ENCODED_VALUE: Final = re.compile(r"%7B.{0,1024}?%7D|(?:(?!%3B|%26)[^&\s'\"<>])*", re.IGNORECASE)
_MORE_WORDS: Final = re.compile(
    r"(?<![:,])(?: [^\s;&=\"<>:]{1,32}){1,6}(?=; ?\w[\w ]{0,32}=|&\w{1,64}=|;?$)"
)
"""Matches the rest of a password with spaces, up to the next parameter."""
_SECRET_NAME: Final = re.compile(
    r"passw|passphrase|pwd|(?<!page)(?<!page_)token|secret|signature|credentials_(base64|info)"
    r"|(api|access|private|subscription)[-_]?key(?![-_]?(id|file|path|name))"
)
_SHORT_NAMES: Final = re.compile(r"sig|pass|pw|sas|(.*[-_.])?(jwt|hmac)|(x-|proxy-)?authorization")
"""Parameters that hold a secret unless the value is a flag or a small number."""
_COMMON_NAMES: Final = {
    re.compile(
        r"(x-)?(account|admin|app|application|auth|client|consumer|dev|developer|encryption"
        r"|functions?|licen[cs]e|master|pass|registration|rl|sas|security|service|shared|signing"
        r"|user|ws)?[-_]?key|bearer|passcode"
    ): 6,
    re.compile(r"(.*[-_.]|temp|basic|o)?auth|credentials?|(access|app|auth)[-_]?code"): 12,
    re.compile(r"(read|resource|session|share|write)[-_]?key|(j|php)sess(ion)?id"): 16,
    re.compile(r"appid|code|pat|ticket|sessionid"): 20,
}
"""Parameters that often hold ordinary values, with the minimum length of a key in each."""
_IDENTIFIERS: Final = re.compile(
    r"start|next|last|after|pag|contin|cursor|sort|part|row|primary|public|object|cache|idempot"
    r"|doc|sheet|form|data|record|item|file|folder|project|report|view|table"
)
"""Parts of the names of other keys that identify data, even though they look random."""
_RANDOM_KEY: Final = re.compile(
    r"(?=[\w-]{0,64}[a-z])(?=[\w-]{0,64}[A-Z])(?=[\w-]{0,64}\d)[\w-]{0,32}[A-Za-z\d]{24}"
)
_UUID: Final = re.compile(r"[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}", re.IGNORECASE)
_SETTING: Final = re.compile(r"\d{0,3}(\.\d+)?|[a-z]{1,3}|true|false|none", re.IGNORECASE)
_WORD: Final = re.compile(
    r"([A-Z]?[a-z]{1,14}([A-Z][a-z]{1,14}){0,3}|[A-Z]{0,5})(\d{0,2}|(19|20)\d\d)|\d{1,8}"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Login:
    """The user information of an address."""

    user: str
    password: str


def hide_passwords(text: str, *, whole: str = "") -> str:
    """Return a message with the credentials in its addresses and connection strings hidden.

    If the text is a part of the message `whole`, it is masked as strictly as that message.
    """
    masked = hide_parameters(hide_logins(text), any_value="://" in text or "://" in whole)
    return text if isinstance(text, Text) and masked == text else masked  # keeps its parts


def hide_invalid_address(address: str) -> str:
    """Hide all that can be a login in an address that is too malformed to be recognized."""
    before, at, rest = address.rpartition("@")
    scheme = re.match(r"([\w+.-]+://)?", before)
    assert scheme is not None
    return hide_parameters(f"{scheme[0]}{HIDDEN}@{rest}" if at else address, any_value=True)


def find_login(address: str) -> Login | None:
    """Return the user information of a value that is one address or path."""
    logins = [*_iter_url_logins(address), *_iter_leading_logins(address)]
    if not logins:
        return None
    start, end = min(logins)
    user, *password = re.split("[:/]", address[start : end - 1], maxsplit=1)
    return Login(user=user, password="".join(password))


def hide_logins(text: str) -> str:
    """Replace the user information of each address in a text with `***`."""
    if "@" not in text:
        return text
    found = (one for pattern in _IN_TEXT for one in pattern.finditer(text))
    inner = [one.span("login") for one in found if not _is_file_name(one)]
    spans = sorted([*_iter_url_logins(text), *_iter_leading_logins(text), *inner])
    secret = (span for span in spans if not _EXAMPLE.fullmatch(text, *span))
    return _replace(text, secret, f"{HIDDEN}@")


def remove_logins(address: str) -> str:
    """Return an address without its user information. A path is returned unchanged."""
    spans = sorted([*_iter_url_logins(address), *_iter_leading_logins(address)])
    return _replace(address, spans, "")


def has_secret_parameter(text: str) -> bool:
    """Return whether the value of any parameter is a literal password or key."""
    return any(_iter_secrets(text, any_value=False))


def hide_parameters(text: str, *, any_value: bool = False) -> str:
    """Replace the value of each parameter that is a literal password or key with `***`.

    Args:
        text: An address or a message.
        any_value: Whether to decide by the name alone, which also hides `key=abc` and variables.
    """
    return _replace(text, _iter_secrets(text, any_value=any_value), HIDDEN)


def _replace(text: str, spans: Iterable[Span], replacement: str) -> str:
    """Replace sorted spans. Those that overlap are replaced together."""
    parts, done = list[str](), 0
    for start, end in spans:
        if start >= done:
            parts += [text[done:start], replacement]
        done = max(done, end)
    return "".join([*parts, text[done:]])


def _iter_url_logins(text: str) -> Iterator[Span]:
    before, *parts = text.split("://")
    start = len(before) + len("://")
    for part, following in pairwise([*parts, ""]):
        whole = f"{part}://{following}" if following and _OPEN_PASSWORD.fullmatch(part) else part
        scheme, rest = before[-_LONGEST_SCHEME:], _URL_END.split(whole, maxsplit=1)[0]
        is_possible = "@" in rest and not scheme.endswith(_AZURE_SCHEMES)
        if is_possible and (length := _measure_login(scheme, rest)):
            yield start, start + length
        before, start = part, start + len(part) + len("://")


def _measure_login(scheme: str, rest: str) -> int:
    """Return the length of the user information after `://`, even if it is not escaped."""
    valid, user = _measure(_AUTHORITY, rest), _measure(_USER, rest)
    if not user:
        return valid
    name, after = rest[: user - 1], rest[user:]
    port, is_database = _PORT.match(after), _DATABASE_SCHEME.search(scheme) is not None
    if port is None and valid > user:
        # Unlike the path of a web address, the name of a database has no `@`.
        is_whole = not is_database or VARIABLE.fullmatch(rest[user : valid - 1])
        return valid if is_whole else user + _measure_password(after)
    if port is None:
        length = _measure_password(after) or _measure(_SPACED_PASSWORD, after)
    elif is_database or (_WEB_SCHEME.search(scheme) and _is_no_port(name, port[1])):
        path = _NEXT_PARAMETER.split(after, maxsplit=1)[0]
        length = _measure_password(path) or _measure(_SPACED_NUMBER, path)
    else:
        length = 0
    return user + length if length else _measure(_AUTHORITY, name)


def _is_no_port(name: str, number: str) -> bool:
    """Return whether `NAME:NUMBER` is less likely a web server than the start of a login."""
    is_host = "." in name or name == "localhost" or number.startswith("$")
    return not is_host and int(number or 0) not in _HTTP_PORTS


def _measure_password(text: str) -> int:
    """Return the length up to the last `@` that precedes the parameters, or 0 if there is none."""
    end = _measure(_UNSPACED, text)
    if (first := text.find("@", 0, end)) < 0:
        return 0
    parameter = _NEXT_PARAMETER.search(text, first, end)
    return text.rfind("@", 0, parameter.start() if parameter else end) + 1


def _measure(pattern: re.Pattern[str], text: str) -> int:
    return found.end() if (found := pattern.match(text)) else 0


def _iter_leading_logins(text: str) -> Iterator[Span]:
    """Yield the user information of a text that starts with an address other than a URL."""
    for pattern in (*_IN_TEXT, _SPACED_ADDRESS, _BARE_ADDRESS) if "@" in text else ():
        if (found := pattern.match(text)) and not _is_file_name(found):
            yield found.span("login")
            return


def _is_file_name(found: re.Match[str]) -> bool:
    """Return whether a match is a relative path such as `sales:eu@north/a.csv`."""
    parts = found.groupdict()
    host, is_bare = parts.get("host"), "port" not in parts
    if host is None or parts.get("port") or ("." in host and not is_bare):
        return False
    return _DATA_FILE.match(found.string, found.end("login")) is not None


def _iter_secrets(text: str, *, any_value: bool) -> Iterator[Span]:
    end = 0
    for parameter in _PARAMETER.finditer(text):
        name, start = (parameter["name"] or parameter["keyword"]).lower(), parameter.end()
        if parameter.start() < end:
            continue
        is_known = _SECRET_NAME.search(name) or _SHORT_NAMES.fullmatch(name) or _find_minimum(name)
        if is_known or _is_random_key(name, text, start):
            stop = _find_value_end(parameter, name)
            value = text[start:stop]
            if value and (any_value or not is_known or _is_secret(name, value)):
                end = stop
                yield start, stop


def _find_value_end(parameter: re.Match[str], name: str) -> int:
    pattern = _KEYWORD_VALUE if parameter["keyword"] else _PLAIN_VALUE
    if parameter["encoded"] or parameter["encoded_keyword"]:
        pattern = _ENCODED_VALUE
    value = pattern.match(parameter.string, parameter.end())
    assert value is not None
    has_words = re.fullmatch(_KEYWORDS, name) and value[0] and not VARIABLE.fullmatch(value[0])
    more = _MORE_WORDS.match(parameter.string, value.end()) if has_words else None
    return (more or value).end()


def _find_minimum(name: str) -> int:
    return next((least for names, least in _COMMON_NAMES.items() if names.fullmatch(name)), 0)


def _is_random_key(name: str, text: str, start: int) -> bool:
    """Return whether a parameter such as `shopKey` has a long value that is clearly random."""
    is_key = name.endswith("key") and not _IDENTIFIERS.search(name)
    return is_key and _RANDOM_KEY.match(text, start) is not None


def _is_secret(name: str, written: str) -> bool:
    value = unquote(VARIABLE.sub("", written)).strip("{}'\"")
    if _SECRET_NAME.search(name):
        return bool(value)
    if _SHORT_NAMES.fullmatch(name):
        return not _SETTING.fullmatch(value)
    if name in {"sessionid", "ticket"} and _UUID.fullmatch(value):  # a filter
        return False
    words = re.split(r"[-_./:,+ ]", value.lower() if value.isupper() and "_" in value else value)
    return len(value) >= _find_minimum(name) and not all(map(_WORD.fullmatch, words))
