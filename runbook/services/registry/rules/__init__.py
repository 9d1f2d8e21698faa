"""The rules that find why pushes, pulls and deletions fail (2016 guide, 7.5). Begin with `server`."""
