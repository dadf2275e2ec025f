"""A relay in front of an S3 server that holds back the uploads which a test selects, and passes on all other requests."""

import contextlib
import http.client
import http.server
import threading
import urllib.parse
from collections.abc import Callable, Iterator


class Relay(http.server.ThreadingHTTPServer):
    """Paths have the form `/bucket/key`."""

    daemon_threads, request_queue_size = True, 256

    def __init__(self, environment: dict[str, str]) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.upstream = urllib.parse.urlsplit(environment["AWS_ENDPOINT"]).netloc
        self.environment = environment | {"AWS_ENDPOINT": f"http://127.0.0.1:{self.server_port}"}
        self.changed, self.is_closed = threading.Condition(), False
        self.selects: Callable[[str], bool] = lambda _path: False
        # The paths of all uploads that have been held back so far.
        self.held: list[str] = []

    def handle_error(self, request: object, client_address: object) -> None:
        """A client that hangs up is no error."""

    def hold(self, selects: Callable[[str], bool]) -> None:
        """Holds back the uploads whose paths are selected, and releases the others."""
        with self.changed:
            self.selects = selects
            self.changed.notify_all()

    def admits(self, path: str) -> bool:
        """Waits while an upload is held back. Returns false if the relay is closed first."""
        with self.changed:
            if self.selects(path):
                self.held.append(path)
            self.changed.wait_for(lambda: self.is_closed or not self.selects(path))
            return not self.is_closed


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True
    server: Relay

    def log_message(self, format: str, *args: object) -> None:
        """Requests are not logged."""

    def serve(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.command == "PUT" and not self.server.admits(urllib.parse.urlsplit(self.path).path):
            self.close_connection = True
            return
        with contextlib.closing(http.client.HTTPConnection(self.server.upstream)) as upstream:
            # The signature covers the headers, including the relay's own address in `Host`.
            upstream.request(self.command, self.path, body, dict(self.headers))
            response = upstream.getresponse()
            content = response.read()
        self.send_response_only(response.status)
        for name, value in response.getheaders():
            if name.lower() != "transfer-encoding":
                self.send_header(name, value)
        if "Content-Length" not in response.headers:
            self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve


@contextlib.contextmanager
def relay(environment: dict[str, str]) -> Iterator[Relay]:
    """A running relay to the server of `servers.s3`. The uploads that it still holds at its end never arrive."""
    with Relay(environment) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            with server.changed:
                server.is_closed = True
                server.changed.notify_all()
            server.shutdown()
