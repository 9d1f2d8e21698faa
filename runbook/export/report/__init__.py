"""The result of an export, as text, HTML and JSON, and what `accept` closes in it. Begin with `result`."""
