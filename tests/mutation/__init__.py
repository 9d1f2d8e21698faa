"""Mutation testing of the code that keeps the three promises: `make mutation`. See docs/development/tests.md.

- `tests/mutation/subject.py` lists the code and its tests. Only function bodies are mutated, without shell text.
- The operators are Cosmic Ray's, and two more: dropping an operand of `and` or `or`, and swapping `any` with `all` or
  `min` with `max`.
- The score is a lower bound: a mutant meets only about 20 s of the tests that run its statement, and no subprocess has
  it.
- Equivalent mutants count as not caught. `tests/mutation/equivalent.txt` gives their reasons.
"""
