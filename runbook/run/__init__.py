"""Run a chapter, whether a rollout, papermill, a person or a page has started it. Begin with `chapter`."""
