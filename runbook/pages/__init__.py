"""Pages with widgets that stay open: the cluster's `board`, the registry's `console`, and what they have in common.

Begin with `session`.

- `chapter`: a session as a chapter with its record; `session`: its actions, one at a time; `gate`: their approval.
- `panel`: the widgets of a session; `widgets`, `markup` (HTML) and `texts`: their parts.
- `workers`: threads that read for a page; `server`: a page served by Voilà, without JupyterLab.
- `start`: the state of the cluster on the start page of `runbook open`.
"""
