include:
  - apps/web.yaml
