"""Scans files with Python's clamav-client, in 4 ways. See client.sh."""

import sys

from clamav_client import get_scanner


def describe(state, name):
    return {"OK": "clean", "FOUND": f"found {name}", "ERROR": "error"}[state]


address, *files = sys.argv[1:]
settings = {"backend": "clamd", "address": address, "timeout": 60}
scanners = [get_scanner({**settings, "stream": stream}) for stream in (True, False)]
client = scanners[0].client

assert scanners[0].info().version.startswith("ClamAV ")
assert client.ping() == "PONG"
assert client.stats().split()[-1] == "END"
for file in files:
    for scanner in scanners:
        result = scanner.scan(file)
        print(describe(result.state, result.details))
    for scan in client.contscan, client.multiscan:
        print(describe(*scan(file)[file]))
assert client.reload() == "RELOADING"
