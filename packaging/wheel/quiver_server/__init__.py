"""Runs Quiver as a private server for a directory, and connects to it with psycopg.

`connect` and `url` keep the server running until the process ends. `Server` does so until it is closed.
"""

from ._frames import load
from ._server import Server, ServerError, connect, url

__all__ = ["Server", "ServerError", "connect", "load", "url"]
