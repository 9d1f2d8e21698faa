"""The cells of a notebook file: its parameters, its secrets, the sections that it calls, and its copy in a record."""
