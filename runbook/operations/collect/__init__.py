"""A diagnostic bundle of the whole cluster, collected over SSH while everything else may be down. Begin with `chapter`.

chapter    the methods of the notebook
sources    what is collected on a host: a script, a time-out and a size limit for each source
gathering  how the sources of a host run at the same time, and how their output is read
masking    secrets are removed before anything is written
timeline   known failures in the logs of all hosts, in the order of time
bundle     the directory in the record, its manifest and its archive
page       index.html
"""

from runbook.operations.collect.chapter import CollectDiagnostics

__all__ = ["CollectDiagnostics"]
