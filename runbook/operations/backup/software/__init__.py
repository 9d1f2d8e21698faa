"""The part `software`: what new hosts need, harvested from the running ones. Begin with `part`.

- `part`: the part. `inventory`: what each host has. `coverage`: whether a backup has all of that.
- `packages`: get the RPM files. `rebuilding` makes one from an installed package.
- `archives`: ZooKeeper's directory, and images.
- `harvest`: add a file to the backup, unless an earlier backup has it. `parsing`: check that it is whole.
"""
