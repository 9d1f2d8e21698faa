"""Export Marathon's apps to Kubernetes and Compose, and account for every field. Nothing on the cluster is changed.

Begin with `run`.

reading/      find the definitions in files, a backup or a running Marathon, and read them into the model
ledger        what became of each value of a definition; `causes` and `differences` explain why one is not exact
model         a workload, in terms of neither Marathon nor a target
decisions     what the operator decides, and the commented file for it
plan          names, order and nodes; both writers also share `images`, `users`, `fetching`, `data` and `shell_secrets`
reach         who reaches which port of an app, by which name, before and after; `staying`: while it is on Marathon
addresses     the ways behind the addresses that `mentions` finds in texts; `clients` remarks on those that are lost
kubernetes/   the writer for Kubernetes
compose/      the writer for Compose
yaml_text     the YAML emitter
secret_script the script that creates namespaces and secrets
report/       the result, as text, HTML and JSON
directory     write all files or none
run           `export`: all of the above in order
compare       probe the old and the new deployment side by side
"""
