name: demo
hosts:
  - {name: a, address: 192.0.2.1, roles: &all [docker]}
  - {name: b, address: 192.0.2.2, roles: *all}
mesos: {cluster: !vault abc, version: !!int abc}
docker: {1: 2, package: docker-engine}

#| aliases_and_tags.yml:5: mesos.cluster: YAML tags are not supported
#|   hint: remove the `!…`, or put the value in quotes
#| aliases_and_tags.yml:5: mesos.version: not a finite decimal number
#|   hint: write it in decimal digits, or put it in quotes
#| aliases_and_tags.yml:6: docker.(key in line 6): the key is not a string of visible characters
#|   hint: put the key in quotes
