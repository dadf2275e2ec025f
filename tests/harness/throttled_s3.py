"""An S3 server on this machine with a set latency and bandwidth, which records its requests and refuses some on demand.

It has one bucket, checks no signature, and keeps the objects in a directory.
"""

import contextlib
import http.server
import pathlib
import re
import threading
import time
import urllib.parse
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from xml.sax.saxutils import escape, unescape

# Requests share the bandwidth in turns of so many bytes.
TURN_BYTES = 256 << 10
MODIFIED = {"ETag": '"0"', "Last-Modified": "Thu, 01 Jan 2026 00:00:00 GMT"}

Answer = tuple[int, dict[str, str], bytes]


@dataclass(frozen=True)
class Request:
    """A request that was answered. `kind` is GET, HEAD, PUT, LIST or DELETE.

    `key` is the prefix for a listing, and the first key for a deletion of several.
    """

    kind: str
    key: str
    # The bytes of both bodies, or the number of keys of a listing.
    size: int
    began: float
    ended: float


def listed_keys(body: bytes) -> list[str]:
    return [unescape(key) for key in re.findall("<Key>(.*?)</Key>", body.decode())]


def round_trips(requests: list[Request]) -> int:
    """The length of the longest chain of requests in which each began after the previous one had ended."""
    count, end = 0, 0.0
    for request in sorted(requests, key=lambda request: request.ended):
        if request.began >= end:
            count, end = count + 1, request.ended
    return count


class Bucket(http.server.ThreadingHTTPServer):
    """Tests change `latency`, `bandwidth`, `page`, `is_append_only`, `ignores_conditions` and the refusals while it runs."""

    daemon_threads, request_queue_size = True, 256

    def __init__(self, folder: pathlib.Path, host: str) -> None:
        super().__init__((host, 0), Handler)
        self.host = host
        self.folder, self.lock, self.link_free_at = folder, threading.Lock(), 0.0
        self.latency, self.bandwidth, self.page, self.is_append_only = 0.0, float("inf"), 1000, False
        self.ignores_conditions = False
        # Returns the status with which a kind of request for a key is refused, if it is.
        self.refusal: Callable[[str, str], int | None] = lambda _kind, _key: None
        # All requests with this access key are refused.
        self.refused_access_key: str | None = None
        # Returns whether a request that was carried out gets a closed connection in place of its answer.
        self.loses_answer: Callable[[], bool] = lambda: False
        # An object is the list of the files of its parts.
        self.objects: dict[str, list[pathlib.Path]] = {}
        self.uploads: dict[str, dict[int, pathlib.Path]] = {}
        # Asking the file system for the sizes of hundreds of parts would take longer than the latency.
        self.part_sizes: dict[pathlib.Path, int] = {}
        self.requests: list[Request] = []

    @property
    def environment(self) -> dict[str, str]:
        keys = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "testtest", "AWS_REGION": "us-east-1"}
        return {"AWS_ENDPOINT_URL": f"http://{self.host}:{self.server_port}", **keys}

    def handle_error(self, request: object, client_address: object) -> None:
        """A client that hangs up is no error."""

    def stored(self, containing: str = "") -> list[str]:
        return sorted(key for key in self.objects.copy() if containing in key)

    def carry(self, size: int) -> None:
        """Waits for as long as the link needs for so many bytes beside those of other requests."""
        for start in range(0, size, TURN_BYTES):
            with self.lock:
                turn = min(TURN_BYTES, size - start) / self.bandwidth
                # A thread that wakes up a little late must not leave the link idle.
                self.link_free_at = until = max(self.link_free_at, time.monotonic() - turn) + turn
            time.sleep(max(0.0, until - time.monotonic()))

    def store(self, content: bytes) -> pathlib.Path:
        file = self.folder / uuid.uuid4().hex
        file.write_bytes(content)
        self.part_sizes[file] = len(content)
        return file

    def size(self, key: str) -> int:
        return sum(self.part_sizes[part] for part in self.objects.get(key, []))

    def read(self, key: str, start: int, end: int) -> bytes:
        pieces = []
        for part in self.objects[key]:
            size = self.part_sizes[part]
            if start < size and end > 0:
                with part.open("rb") as file:
                    file.seek(max(start, 0))
                    pieces.append(file.read(end - max(start, 0)))
            start, end = start - size, end - size
        return b"".join(pieces)


def error(status: int, code: str) -> Answer:
    return status, {}, f"<Error><Code>{code}</Code></Error>".encode()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True
    server: Bucket

    def log_message(self, format: str, *args: object) -> None:
        """Requests are recorded in the bucket instead."""

    def serve(self) -> None:
        bucket, url, began = self.server, urllib.parse.urlsplit(self.path), time.monotonic()
        query = dict(urllib.parse.parse_qsl(url.query, keep_blank_values=True))
        key = urllib.parse.unquote(url.path).lstrip("/").partition("/")[2]
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        kind = "DELETE" if "delete" in query else "PUT" if self.command == "POST" else self.command
        if "list-type" in query:
            kind, key = "LIST", query.get("prefix", "")
        bucket.carry(len(body))
        time.sleep(bucket.latency)
        changes = kind == "DELETE" or kind == "PUT" and key in bucket.objects
        is_locked_out = f"Credential={bucket.refused_access_key}/" in self.headers.get("Authorization", "")
        if refusal := (403 if is_locked_out or bucket.is_append_only and changes else bucket.refusal(kind, key)):
            status, headers, answer = error(refusal, "AccessDenied" if refusal == 403 else "SlowDown")
        elif kind == "LIST":
            status, headers, answer = self.listing(query)
        elif kind == "DELETE":
            status, headers, answer = self.delete(key, query, body)
        elif kind == "PUT":
            status, headers, answer = self.put(key, query, body)
        else:
            status, headers, answer = self.get(key)
        answer = b"" if kind == "HEAD" else answer
        bucket.carry(len(answer))
        size = answer.count(b"<Key>") if kind == "LIST" else len(body) + len(answer)
        if "delete" in query:
            key = next(iter(listed_keys(body)), "")
        bucket.requests.append(Request(kind, key, size, began, time.monotonic()))
        if bucket.loses_answer():
            self.close_connection = True
            return
        self.send_response(status)
        for name, value in ({"Content-Length": str(len(answer))} | headers).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(answer)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve

    def listing(self, query: dict[str, str]) -> Answer:
        prefix, after = query.get("prefix", ""), query.get("continuation-token", query.get("start-after", ""))
        names = {key for key in self.server.stored() if key.startswith(prefix)}
        if "delimiter" in query:
            names = {prefix + "".join(key.removeprefix(prefix).partition("/")[:2]) for key in names}
        found = sorted(name for name in names if name > after)
        page = found[: min(self.server.page, int(query.get("max-keys", 1000)))]
        text = "".join(
            f"<Contents><Key>{escape(key)}</Key><Size>{self.server.size(key)}</Size>"
            "<LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
            for key in page
            if not key.endswith("/")
        )
        folders = [name for name in page if name.endswith("/")]
        text += "".join(f"<CommonPrefixes><Prefix>{escape(name)}</Prefix></CommonPrefixes>" for name in folders)
        if len(page) < len(found):
            text += f"<NextContinuationToken>{escape(page[-1])}</NextContinuationToken>"
        return 200, {}, f"<ListBucketResult>{text}</ListBucketResult>".encode()

    def delete(self, key: str, query: dict[str, str], body: bytes) -> Answer:
        if "uploadId" in query:
            self.server.uploads.pop(query["uploadId"], None)
            return 204, {}, b""
        keys = [key] if key else listed_keys(body)
        for deleted in keys:
            self.server.objects.pop(deleted, None)
        text = "".join(f"<Deleted><Key>{escape(key)}</Key></Deleted>" for key in keys)
        return 200, {}, f"<DeleteResult>{text}</DeleteResult>".encode()

    def put(self, key: str, query: dict[str, str], body: bytes) -> Answer:
        bucket, upload = self.server, query.get("uploadId")
        if "uploads" in query:
            bucket.uploads[upload := uuid.uuid4().hex] = {}
            return 200, {}, f"<Result><UploadId>{upload}</UploadId></Result>".encode()
        if upload is None:
            parts = [bucket.store(body)]
            if self.headers.get("If-None-Match") != "*" or bucket.ignores_conditions:
                bucket.objects[key] = parts
            elif bucket.objects.setdefault(key, parts) is not parts:
                return error(412, "PreconditionFailed")
            return 200, MODIFIED, b""
        if upload not in bucket.uploads:
            return error(404, "NoSuchUpload")
        if "partNumber" in query:
            bucket.uploads[upload][int(query["partNumber"])] = bucket.store(body)
            return 200, MODIFIED, b""
        bucket.objects[key] = [part for _, part in sorted(bucket.uploads.pop(upload).items())]
        return 200, {}, b'<Result><ETag>"0"</ETag></Result>'

    def get(self, key: str) -> Answer:
        if key not in self.server.objects:
            return error(404, "NoSuchKey")
        size = self.server.size(key)
        if self.command == "HEAD":
            return 200, MODIFIED | {"Content-Length": str(size)}, b""
        if not (wanted := re.fullmatch(r"bytes=(\d+)-(\d+)", self.headers.get("Range", ""))):
            return 200, MODIFIED, self.server.read(key, 0, size)
        start, end = int(wanted[1]), min(int(wanted[2]) + 1, size)
        return 206, MODIFIED | {"Content-Range": f"bytes {start}-{end - 1}/{size}"}, self.server.read(key, start, end)


@contextlib.contextmanager
def bucket(folder: pathlib.Path, host: str = "127.0.0.1") -> Iterator[Bucket]:
    """A running server, for URLs that begin with `s3://bucket/`."""
    folder.mkdir(parents=True)
    with Bucket(folder, host) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
