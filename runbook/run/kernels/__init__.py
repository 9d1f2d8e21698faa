"""Run a notebook in a Jupyter kernel of its own, for papermill and for rollouts. Begin with `engine`."""
