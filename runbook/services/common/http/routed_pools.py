"""urllib3's pools, with connections from `routes.open_connection`.

Only the socket differs. The header `Host`, the name for TLS and the check of the certificate follow the URL.
"""

import socket
import time
from typing import Any

import urllib3
from urllib3.connection import HTTPConnection, HTTPSConnection
from urllib3.exceptions import ConnectTimeoutError, LocationParseError, NewConnectionError

from runbook.hosts.ssh.routes import Opener, pinned


class _PlainConnection(HTTPConnection):
    def __init__(self, *arguments: Any, opener: Opener, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._opener = opener
        self.opened_at = 0.0

    def _new_conn(self) -> socket.socket:
        """Open the socket through the host's route, and set `opened_at`. Raises urllib3's own errors."""
        assert isinstance(self.timeout, int | float)
        try:
            opened = self._opener(self.host, self.port, self.timeout)
        except UnicodeError as error:  # an empty or overlong label
            raise LocationParseError(self.host) from error
        except TimeoutError as error:
            raise ConnectTimeoutError(self, str(error)) from error
        except OSError as error:
            raise NewConnectionError(self, str(error)) from error
        self.opened_at = time.monotonic()
        return opened


class _TlsConnection(_PlainConnection, HTTPSConnection):
    pass


class _PlainPool(urllib3.HTTPConnectionPool):
    ConnectionCls = _PlainConnection


class _TlsPool(urllib3.HTTPSConnectionPool):
    ConnectionCls = _TlsConnection


def connected_at(response: urllib3.BaseHTTPResponse) -> float:
    """Return the value of `time.monotonic()` at which the connection of an unread response was open; 0 if unknown."""
    connection = response.connection
    return connection.opened_at if isinstance(connection, _PlainConnection) else 0.0


class RoutedPools(urllib3.PoolManager):
    """A pool manager whose requests must have a time limit for connecting. They can also raise TunnelFailed.

    It keeps the routes that applied when it was created.
    """

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self.pool_classes_by_scheme = {"http": _PlainPool, "https": _TlsPool}
        self._opener = pinned()

    def _new_pool(self, *arguments: Any, **options: Any) -> urllib3.HTTPConnectionPool:
        pool = super()._new_pool(*arguments, **options)
        pool.conn_kw["opener"] = self._opener
        return pool
