# For conda users. What the project needs is listed once, in pyproject.toml.
name: runbook
channels:
  - conda-forge
dependencies:
  - python >=3.15
  - pip
  - pip:
      - -e .[test,build,docs,query,fleet]
      - -e rehearsal
