"""Export Marathon's apps to Kubernetes and Compose, and account for every field. Nothing on the cluster is changed.

sources       definitions from files, a backup or a running Marathon; `survey` asks the slaves
ledger        what became of each value of a definition; `causes` and `differences` explain why one is not exact
model         a workload, in terms of neither Marathon nor a target
apps, pods    read a definition into the model, with `reading`, `app_ports`, `listening`, `balancers` and `unmatched`
literals      find secrets in texts, with `secret_words` and `known_secrets`
decisions     what the operator decides, and the commented file for it; `acceptance` checks `accept`
plan          names, order and nodes; both writers also share `images`, `users`, `fetching`, `data` and `shell_secrets`
addresses     old addresses with their successors; `mentions` finds and replaces them in texts
kubernetes    the writer for Kubernetes, with the modules `kubernetes_*`
compose       the writer for Compose, with the modules `compose_*`
yaml_text     the YAML emitter
secret_script the script that creates namespaces and secrets
report        the result, as text, HTML and JSON; `overview` fits it on a screen
directory     write all files or none
run           `export`: all of the above in order
compare       probe the old and the new deployment side by side
"""
