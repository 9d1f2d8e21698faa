"""Operations on a running cluster, each with a notebook in `notebooks/operations/` (`runbook operate NAME SITE`).

Begin with `operation`, their base class; `drain` is a typical one. `adopt` and `bundle` are commands without a
notebook.
"""
