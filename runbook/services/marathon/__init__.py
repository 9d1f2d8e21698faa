"""Marathon, chapter 4 of the 2016 guide. Begin with `chapter`.

`daemon` sets up the instances over SSH. `apps` deploys what they run, over HTTP. `rules` explain why either does not
work. The rest is Marathon's API, which both use:

- `client` uses all instances of a site as one service, and `exchange` makes one request.
- `definitions` compares the desired definition of an app with the current one, in its `normal_form`.
- `model` and `constraints` are apps and tasks as types, and `tables` as DataFrames.
"""
