"""The registry console: search, inspect, delete and tag images, and collect garbage (the 2016 guide, 8.3.3).

Begin with `page`.

It runs in a notebook (operations/registry_console.ipynb), or as a web page served by Voilà (`runbook console SITE`).
Each action asks for approval at a gate on the page, and is recorded as a section of the session's record.

The page is made for 10,000 repositories: the catalog is read once, in the background; a search by name needs no
request; only the visible rows are sent to the browser; images are read when their repository is selected.

- `chapter`: the session as a chapter with its record (`runbook.pages`).
- `page`: the widgets, with their HTML in `markup`; `search` and `repository`: what they show.
- `served`: `runbook console`.
"""

from runbook.pages.console.chapter import RegistryConsole

__all__ = ["RegistryConsole"]
