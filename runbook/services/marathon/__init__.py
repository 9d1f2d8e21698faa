"""Marathon, chapter 4 of the document.

- `chapter`: the chapter that the notebook opens.
- `steps`: the configuration of a host that runs an instance.
- `stalls`: standbys that can no longer become the leader.
- `checks`: claims about the instances, their framework, their data, and the answers of apps.
- `model`, `constraints`, `normal_form`: apps and tasks as types, and the one form of a definition.
- `capacity`, `fit`: the account of where a task fits, and its table.
- `apps`: definitions of apps, and how the desired one differs from the current one.
- `app_data`: what a change of an app does to its data, and the gate that follows.
- `deployments`: apps as steps, and the deployments that change them.
- `own_apps`, `app_chapter`: the operator's apps in the order of their dependencies, and their section in a chapter.
- `listing`, `room`: all apps from one request, and whether planned tasks fit on the slaves.
- `temporary`: the apps that stand in for the document's demonstrations.
- `diagnose`: why Marathon or an app does not run as it should.
- `recovery`: tasks that crash or lose their host, and their replacements.
- `validity`, `groups`: definitions that Marathon 1.1 refuses, and dependencies outside an app's group.
- `shared_data`: the other apps and pods that can write to the data of an app.
- `images`: the gate before an app with data gets another image under its tag.
- `rollback`: what the rollback of a deployment does to its apps.
- `command_health`: the results of COMMAND health checks that a new leader lacks.
- `completeness`: whether the tasks of an app are what its definition asks for.
- `client`, `exchange`: the HTTP API, through all instances of a site, and the errors of one request.
- `tables`: apps and tasks as DataFrames.
"""
