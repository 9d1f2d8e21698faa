name: demo
hosts:
  - {name: a, address: 192.0.2.1, roles: [docker]}
images:
  a: {tag: registry, file: a.tar, sha256: "1111111111111111111111111111111111111111111111111111111111111111"}
  b: {tag: "registry:latest", file: b.tar, sha256: "1111111111111111111111111111111111111111111111111111111111111111"}
  c: {tag: "Registry:2.3.0", file: c.tar, sha256: "0000000000000000000000000000000000000000000000000000000000000000"}

#| images_without_a_version.yml:5: images.a.tag: 'registry' stands for a different image after each release
#|   hint: name the version; registry:latest, for instance, was version 1 until July 2016
#| images_without_a_version.yml:6: images.b.tag: 'registry:latest' stands for a different image after each release
#|   hint: name the version; registry:latest, for instance, was version 1 until July 2016
#| images_without_a_version.yml:7: images.c.tag: 'Registry:2.3.0' is not the name of an image
#|   hint: write NAME:TAG, for instance registry:2.3.0
