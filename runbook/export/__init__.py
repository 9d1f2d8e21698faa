"""Export Marathon's apps to Kubernetes and Compose, and account for every field. Nothing on the cluster is changed.

sources       definitions from files, a backup or a running Marathon
ledger        what became of each value of a definition
model         a workload, in terms of neither Marathon nor a target
apps, pods    read a definition into the model; `reading` has what both share, `literals` finds secrets in texts
decisions     what the operator decides, and the commented file for it
plan          names, images, order and nodes: what both writers need
kubernetes    the writer for Kubernetes, with `kubernetes_pod` and `kubernetes_network`
compose       the writer for Compose
yaml_text     the YAML emitter
report        the result, for the terminal, as HTML and as JSON
directory     write all files or none
run           `export`: all of the above in order
compare       probe the old and the new deployment side by side
"""
