"""Stand-ins for embedding providers and for Hugging Face, and two tiny ONNX models whose results are easy to compute."""

import contextlib
import hashlib
import http.server
import json
import struct
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from harness import waiting

KEY = "sk-mock-0123456789"
COMMIT = "0123456789abcdef0123456789abcdef01234567"
# The documented number of texts in a request.
TEXTS_MAX = {"embeddings": 2_048, "embed": 96}
# A text with this word is treated as longer than the model's context.
REFUSED = "overlong"


def vector_of(text: str) -> list[float]:
    """The vector that the provider gives a text. Its elements are exact in half precision."""
    return [float(byte + 1) for byte in hashlib.md5(text.encode()).digest()[:4]]


@dataclass(frozen=True)
class Request:
    path: str
    authorization: str | None
    body: dict

    @property
    def texts(self) -> list[str]:
        return self.body.get("input") or self.body.get("texts") or self.body.get("documents") or []


@dataclass(frozen=True)
class Response:
    status: int
    body: object = None
    headers: tuple[tuple[str, str], ...] = ()


def error(status: int, message: str = "failed", code: str | None = None, retry_after: str | None = None) -> Response:
    headers = (("Retry-After", retry_after),) if retry_after else ()
    return Response(status, {"error": {"message": message, "code": code}}, headers)


class Provider(http.server.ThreadingHTTPServer):
    """Serves OpenAI's `/embeddings`, Cohere's `/embed` and `/rerank`, and the files of a hub, below any prefix."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.requests: list[Request] = []
        # The next requests get these, and then all get `outage` while it is set.
        self.planned: list[Response] = []
        self.outage: Response | None = None
        # Requests are recorded, and then wait for this.
        self.answering = threading.Event()
        self.files: dict[str, bytes] = {}
        self.reset()

    def reset(self) -> None:
        self.requests, self.planned, self.outage = [], [], None
        self.answering.set()

    def taken(self) -> list[list[str]]:
        """The texts of each request since the last call."""
        requests, self.requests = self.requests, []
        return [request.texts for request in requests]

    @contextlib.contextmanager
    def stalled(self) -> Iterator[None]:
        self.answering.clear()
        try:
            yield
        finally:
            self.answering.set()

    def answer(self, request: Request) -> Response:
        self.requests.append(request)
        self.answering.wait(waiting.PATIENCE)
        if response := self.planned.pop(0) if self.planned else self.outage:
            return response
        if "/resolve/" in request.path:
            content = self.files.get(request.path.partition("/resolve/")[2].partition("/")[2])
            return Response(200, content, (("X-Repo-Commit", COMMIT),)) if content else error(404)
        if request.authorization != f"Bearer {KEY}":
            return error(401, f"Incorrect API key provided: {request.authorization}")
        kind, texts = request.path.rpartition("/")[2], request.texts
        if kind == "rerank":
            words = set(request.body["query"].split())
            scores = [{"index": at, "relevance_score": len(words & set(it.split()))} for at, it in enumerate(texts)]
            return Response(200, {"results": sorted(scores, key=lambda it: -it["relevance_score"])})
        if request.body["model"] != "mock":
            return error(400, "invalid model")
        if not 0 < len(texts) <= TEXTS_MAX[kind] or not all(texts):
            return error(400, "invalid input")
        if any(REFUSED in text for text in texts):
            return error(400, "maximum context length exceeded")
        size = request.body.get("dimensions") or request.body.get("output_dimension")
        vectors = [vector_of(text)[:size] for text in texts]
        if kind == "embed":
            return Response(200, {"embeddings": {"float": vectors}})
        # Only the index says to which text a vector belongs.
        return Response(200, {"data": [{"index": at, "embedding": it} for at, it in enumerate(vectors)][::-1]})


class Handler(http.server.BaseHTTPRequestHandler):
    server: Provider

    def respond(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"] or 0)) or "{}")
        response = self.server.answer(Request(self.path, self.headers["Authorization"], body))
        content = response.body if isinstance(response.body, bytes) else json.dumps(response.body).encode()
        # The server may have given up the request.
        with contextlib.suppress(ConnectionError):
            self.send_response(response.status)
            for header in [*response.headers, ("Content-Length", str(len(content)))]:
                self.send_header(*header)
            self.end_headers()
            self.wfile.write(b"" if self.command == "HEAD" else content)

    do_GET = do_HEAD = do_POST = respond

    def log_message(self, *_: object) -> None:
        pass


@contextlib.contextmanager
def provider() -> Iterator[Provider]:
    with Provider() as server:
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


# The vector of each token in the tiny encoder. The tiny cross-encoder adds up the first elements of a document's tokens.
TOKENS = {"[PAD]": [9, 9], "[UNK]": [0, 0], "[CLS]": [0, 4], "[SEP]": [0, 2], "red": [3, 0], "boots": [5, 2]}
FLOAT, INT64, INTEGER, INTEGERS = 1, 7, 2, 7


def message(*fields: tuple[int, int | str | bytes]) -> bytes:
    """Encodes a message of Protocol Buffers. The numbers of the fields below are those of onnx.proto."""

    def varint(value: int) -> bytes:
        return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + varint(value >> 7)

    def field(number: int, value: int | str | bytes) -> bytes:
        if isinstance(value, int):
            return varint(number << 3) + varint(value)
        content = value.encode() if isinstance(value, str) else value
        return varint(number << 3 | 2) + varint(len(content)) + content

    return b"".join(field(*it) for it in fields)


def graph(nodes: list[bytes], shape: list[int], weights: list[int]) -> bytes:
    def value(name: str, kind: int) -> bytes:
        return message((1, name), (2, message((1, message((1, kind))))))

    data = struct.pack(f"<{len(weights)}f", *weights)
    table = message(*((1, size) for size in shape), (2, FLOAT), (8, "table"), (9, data))
    inputs = [(11, value(name, INT64)) for name in ["input_ids", "attention_mask", "token_type_ids"]]
    body = message(*((1, it) for it in nodes), (2, "tiny"), (5, table), *inputs, (12, value("output", FLOAT)))
    return message((1, 7), (7, body), (8, message((2, 11))))


def node(operator: str, inputs: list[str], output: str, *attributes: bytes) -> bytes:
    return message(*((1, it) for it in inputs), (2, output), (4, operator), *((5, it) for it in attributes))


def tiny_files() -> dict[str, bytes]:
    """The files of a repository with an encoder, and with a cross-encoder in `ranker.onnx`."""
    tokenizer = {
        "pre_tokenizer": {"type": "Whitespace"},
        "post_processor": {"type": "BertProcessing", "cls": ["[CLS]", 2], "sep": ["[SEP]", 3]},
        "model": {"type": "WordLevel", "vocab": {it: at for at, it in enumerate(TOKENS)}, "unk_token": "[UNK]"},
    }
    encoder = [node("Gather", ["table", "input_ids"], "output")]
    ranker = [
        node("Gather", ["table", "input_ids"], "weights"),
        node("Cast", ["token_type_ids"], "in_document", message((1, "to"), (3, FLOAT), (20, INTEGER))),
        node("Mul", ["weights", "in_document"], "counted"),
        node("ReduceSum", ["counted"], "output", message((1, "axes"), (8, 1), (20, INTEGERS))),
    ]
    return {
        "tokenizer.json": json.dumps(tokenizer).encode(),
        "onnx/model.onnx": graph(encoder, [len(TOKENS), 2], [it for row in TOKENS.values() for it in row]),
        "ranker.onnx": graph(ranker, [len(TOKENS)], [row[0] for row in TOKENS.values()]),
    }


def write_tiny_model(directory: Path) -> Path:
    for name, content in tiny_files().items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(content)
    return directory
