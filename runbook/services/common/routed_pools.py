"""urllib3's pools, with connections from `routes.open_connection`.

Only the socket differs. The header `Host`, the name for TLS and the check of the certificate follow the URL.
"""

from __future__ import annotations

import socket
from typing import Any

import urllib3
from urllib3.connection import HTTPConnection, HTTPSConnection
from urllib3.exceptions import ConnectTimeoutError, LocationParseError, NewConnectionError

from runbook.remote.routes import open_connection


class _PlainConnection(HTTPConnection):
    def _new_conn(self) -> socket.socket:
        assert isinstance(self.timeout, int | float)
        try:
            return open_connection(self.host, self.port, self.timeout)
        except UnicodeError as error:  # an empty or overlong label
            raise LocationParseError(self.host) from error
        except TimeoutError as error:
            raise ConnectTimeoutError(self, str(error)) from error
        except OSError as error:
            raise NewConnectionError(self, str(error)) from error


class _TlsConnection(_PlainConnection, HTTPSConnection):
    pass


class _PlainPool(urllib3.HTTPConnectionPool):
    ConnectionCls = _PlainConnection


class _TlsPool(urllib3.HTTPSConnectionPool):
    ConnectionCls = _TlsConnection


class RoutedPools(urllib3.PoolManager):
    """A pool manager whose requests must have a time limit for connecting. They can also raise TunnelFailed."""

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self.pool_classes_by_scheme = {"http": _PlainPool, "https": _TlsPool}
