"""Run parts of the product: a chapter, a notebook, a command, or a page's server."""
