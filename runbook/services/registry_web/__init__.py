"""The registry web UI (2016 guide, 8), a web page that lists the content of the registry. Begin with `chapter`.

- `steps`: its image and container, and the environment variables that its version reads.
- `client`: which repositories it lists.
- `checks`: whether it lists what the registry has, and queries the right address.
- `rules`: whether web UI, registry, network or variables are at fault (8.3.2).
- `chapter`: chapter 8.
"""
