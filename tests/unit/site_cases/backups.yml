name: demo
hosts:
  - {name: a, address: 192.0.2.1, roles: [docker]}
backups:
  recipients: [AGE-SECRET-KEY-1EXAMPLE]
  identity: AGE-SECRET-KEY-1EXAMPLE
  keep:
    daily: -2
    weeky: 4
    within: 2 days
  exclude: [wiki]

#| backups.yml:5: backups.recipients[0]: this is a private key
#|   hint: remove it from this file; `recipients` takes public keys, and `identity` the path of a file
#| backups.yml:6: backups.identity: this is a private key
#|   hint: remove it from this file; `recipients` takes public keys, and `identity` the path of a file
#| backups.yml:8: backups.keep.daily: -2 is not a number of backups
#|   hint: write 0 or more, or -1 for all
#| backups.yml:9: backups.keep.weeky: unknown parameter
#|   hint: did you mean weekly?
#| backups.yml:10: backups.keep.within: '2 days' is not a period
#|   hint: write years, months, weeks, days and hours as y, m, w, d and h, for instance 2d or 1y6m
#| backups.yml:11: backups.exclude[0]: 'wiki' is not something that a backup saves
#|   hint: write a part, /APP, /APP:PATH, znodes:/PATH, or container:, framework:, volume: or software: with a name
