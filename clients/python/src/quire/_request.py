"""Requests, and parsers for their responses. A parser raises ValueError or LookupError if a body is incomplete."""

import json
import math
import re
import secrets
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Literal
from urllib.parse import quote, urlencode

import httpx

from ._errors import QuireError, invalid
from ._gate import Gate
from ._runtime import Signal
from ._values import check_id

Line = dict[str, Any]
Query = Mapping[str, str | bytes | int | list[bytes] | None]

POLL_WAIT = 30
"""Seconds for which a long poll waits for records."""


@dataclass
class Request:
    """A request that any broker of the cluster can serve."""

    method: str
    path: str
    body: bytes | None = None
    headers: dict[str, str] = field(default_factory=dict)
    wait: float = 0
    """How long the broker may hold the request."""
    write: Literal["idempotent", "once"] | None = None
    """Marks a write. After an ambiguous failure, only an idempotent one is retried."""
    topic: str | None = None
    """The topic to name if the response reports a shortened duplicate window."""
    long_running: bool = False
    """Whether reconnect_timeout applies instead of retry_timeout."""
    timeout: float = math.inf
    """Lowers both the request timeout and the retry timeout."""
    retry_refusals: bool = True
    """Whether to retry while the broker is overloaded or full. A worker does that itself, to report and stop it."""
    gate: Gate | None = None
    """Each attempt waits for its turn here."""
    until: Signal | None = None
    """Once it is set, a failed attempt is not retried. The attempt in flight continues."""
    anonymous: bool = False
    """Whether to leave out the token."""


@dataclass
class Page:
    lines: list[Line]
    cursor: str
    """Where the next page starts. It is empty on the last page of a listing."""
    at_end: bool


def segment(name: str) -> str:
    """Escape a name for a path. URL parsers remove `.` and `..`, which would address another resource."""
    if name in ("", ".", ".."):
        raise QuireError("invalid_name", f'a name must not be empty, "." or "..", got {name!r}')
    return quote(name, safe="")


def topic_path(name: str) -> str:
    return f"/v1/topics/{segment(name)}"


def job_path(queue_path: str, job_id: str) -> str:
    if not isinstance(job_id, str) or job_id in ("", ".", ".."):
        raise invalid(f"the ID of a job must be a record ID, got {job_id!r}")
    return f"{queue_path}/jobs/{segment(job_id)}"


def with_query(path: str, query: Query) -> str:
    text = urlencode({name: value for name, value in query.items() if value is not None}, doseq=True, quote_via=quote)
    return f"{path}?{text}" if text else path


def json_body(fields: Mapping[str, object]) -> bytes:
    return json.dumps({name: value for name, value in fields.items() if value is not None}).encode()


def write_headers(
    message_id: str | None = None, if_version: str | None = None, if_absent: bool = False
) -> dict[str, str]:
    """Return the headers of a write. Without a message ID it generates one, so that retries are deduplicated."""
    headers = {"Idempotency-Key": secrets.token_hex(16) if message_id is None else check_id("message_id", message_id)}
    if if_version is not None:
        if not re.fullmatch(r"[\x21\x23-\x7e]+", if_version):
            raise invalid(f"if_version must be a version that the broker returned, got {if_version!r}")
        headers["If-Match"] = f'"{if_version}"'
    if if_absent:
        headers["If-None-Match"] = "*"
    return headers


def parse_object(response: httpx.Response) -> Line:
    line = json.loads(response.content)
    if not isinstance(line, dict):
        raise ValueError("the body is not an object")
    return line


def parse_version(response: httpx.Response) -> str:
    """Return the version from the body, because a compressing proxy may change the ETag."""
    return str(parse_object(response)["version"])


def parse_lines(response: httpx.Response) -> list[Line]:
    body = response.content
    if body and not body.endswith(b"\n"):
        raise ValueError("the last line is incomplete")
    lines: list[Line] = json.loads(b"[" + body.strip().replace(b"\n", b",") + b"]")  # faster than a call per line
    return lines


def parse_page(response: httpx.Response) -> Page:
    lines = parse_lines(response)
    if lines and lines[-1].get("type") == "cursor":
        last = lines.pop()
        return Page(lines, last["cursor"], last.get("at_end", False))
    if "Quire-Cursor" in response.headers:
        raise ValueError("the cursor is missing")
    return Page(lines, "", True)


def parse_record_page(response: httpx.Response) -> Page:
    page = parse_page(response)
    if not page.cursor:
        raise ValueError("the cursor is missing")
    return page
