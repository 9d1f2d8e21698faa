"""One log file per program, written by rsyslog (2.2.7), and its rotation. Begin with `steps`.

- `steps`: rules, rotation, and the check that lines arrive
- `order`: the search for earlier rsyslog rules that discard the lines
"""
