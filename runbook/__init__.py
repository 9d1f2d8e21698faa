"""An executable runbook for clusters of ZooKeeper, Mesos, Marathon, Docker and a private registry."""

import sys

__version__ = "0.2.0"

if "ipykernel.kernelapp" in sys.modules:  # imported by a notebook: none of its output may be lost
    from runbook import output

    output.keep_all()

# nbformat validates with jsonschema, which imports a parser for internationalised URIs if it is installed. Building the
# parser's grammar takes three seconds, and notebooks contain no such URIs.
sys.modules.setdefault("rfc3987_syntax", None)  # type: ignore[arg-type]
