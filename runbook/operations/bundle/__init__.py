"""Bundles: what a closed network needs, as one signed archive. docs/backup-format.md describes the format.

Begin with `making`.

- `contents`: the list of a bundle's files. `archive`: the tar archive, whole or in parts.
- `sources`: the files that go into it. `screening`: refuse those with secrets. `making`: write it.
- `reading`: open, verify and unpack it.
"""
