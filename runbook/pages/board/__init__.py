"""The board: a live page of the whole cluster, and actions on its apps. Begin with `page`.

It runs in a notebook (operations/cluster_board.ipynb), or as a web page served by Voilà (`runbook board SITE`).

- `chapter`: the session as a chapter with its record (`runbook.pages`); `actions`: its steps.
- `sources`: a thread for each system; `readers`: what they read; `connections`: with which clients; `state`: the
  result.
- `page`: the widgets, with `causes`, `app_page`, `charts_view` and `table`; `overview`, `rows`, `markup`, `health` and
  `charts`: what they show.
- `labels`: all texts, in English and Chinese; `served`: `runbook board`; `embedded`: one panel in a chapter.

The page is made for 1,000 slaves with 20,000 tasks: the state of Mesos is decoded to the needed fields only, and only
the visible rows of a table are sent to the browser.
"""

from runbook.pages.board.chapter import ClusterBoard

__all__ = ["ClusterBoard"]
