name: "de\tmo"
hosts:
  - {name: a, address: "192.0.2.1\n", roles: [docker]}
mesos: {cluster: "a\0b"}
zookeeper: {home: "/opt/zoo\u200bkeeper"}
apps:
  hello:
    cmd: |
      echo one
      echo two
    user: "a\eb"
    "en\ev": {}

#| control_characters.yml:1: name: contains a tab (U+0009)
#|   hint: write one line of visible characters (`>-` in YAML folds lines into one)
#| control_characters.yml:3: hosts[0].address: contains a newline (U+000A)
#|   hint: write one line of visible characters (`>-` in YAML folds lines into one)
#| control_characters.yml:4: mesos.cluster: contains a control or invisible character (U+0000)
#|   hint: write one line of visible characters (`>-` in YAML folds lines into one)
#| control_characters.yml:5: zookeeper.home: contains a control or invisible character (U+200B)
#|   hint: write one line of visible characters (`>-` in YAML folds lines into one)
#| control_characters.yml:11: apps.hello.user: contains a control or invisible character (U+001B)
#|   hint: remove the character
#| control_characters.yml:12: apps.hello.(key in line 12): the key contains a control or invisible character (U+001B)
#|   hint: remove the character
