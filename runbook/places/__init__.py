"""The one judge of what is data: every *place* where an app, a task or a container keeps something on a host.

Backups and gates decide from these places, and from nothing else. docs/reference/data.md states the rules.
Begin with `place`, then `survey`.

place       a place, its owner, and the rules by which one is no data
volumes     what a definition or a container mounts
containers  the places of containers: their mounts and their own layers
survey      all places of a cluster
files       what the name of a file tells: log, cache or database
system      the paths that every host has
host_paths  the paths of one host that belong to it or to the cluster
"""
