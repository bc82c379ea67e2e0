"""The fixture of servers with uploads."""

from tests.support.uploadkit import servers as servers
