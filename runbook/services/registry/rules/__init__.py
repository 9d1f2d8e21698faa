"""The rules that find why pushes, pulls and deletions fail (document 7.5). Begin with `server`."""
