"""Marathon, chapter 4 of the document.

- `chapter`: the chapter that the notebook opens.
- `steps`: the configuration of a host that runs an instance.
- `checks`: claims about the instances, their framework, their data, and the answers of apps.
- `apps`: definitions of apps, and how the desired one differs from the current one.
- `app_data`: what a change of an app does to its data, and the gate that follows.
- `deployments`: apps as steps, and the deployments that change them.
- `diagnose`: why Marathon or an app does not run as it should.
- `recovery`: tasks that crash or lose their host, and their replacements.
- `client`: the HTTP API, through all instances of a site.
- `tables`: apps and tasks as DataFrames.
"""

from runbook._released import released_names

released_names(__name__)
