"""A cluster step by step in JupyterLab (`runbook open`), and the directory in which to work (`runbook init`).

Begin with `server` for `open`, and with `layout` for `init`.

- `state`: the chapters of a record with their last runs.
- `start_page`: the state of the cluster, the notebooks by purpose, and the last runs.
- `copies`: working copies of the notebooks, with the parameters of the site. The originals are never changed.
- `server`: JupyterLab on the directory of a record; `settings`: its configuration.
- `layout`: the files of a new working directory, from those in `files/`, and their upgrade.
- `timers`: systemd's units for the nightly backups and the daily check; `installing`: their installation.
- `private`: the directory with a site's secrets and its backup key.
- `scaffold`: the start of a user's own chapter or operation (`runbook new`), from `templates/`.
"""

from runbook.run.workspace.state import chapters, shipped_sections

__all__ = ["chapters", "shipped_sections"]
