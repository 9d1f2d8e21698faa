"""What the runbook changes in the processes that it owns: its commands, and the kernels that they start.

`import runbook` changes nothing. This module is also an extension of IPython, which prepares such a kernel.
"""

import sys

from runbook import output, own


def skip_iri_grammar() -> None:
    """Keep jsonschema, which nbformat uses, from importing its optional parser of internationalised URIs.

    Building the parser's grammar takes three seconds, and notebooks contain no such URIs.
    """
    sys.modules.setdefault("rfc3987_syntax", None)  # type: ignore[arg-type]


def load_ipython_extension(_: object) -> None:
    """Before a kernel's first cell: skip a slow import, keep all output, and select the directory `own/`."""
    skip_iri_grammar()
    output.keep_all()
    own.use()  # the fork server had another environment
