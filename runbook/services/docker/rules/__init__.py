"""The rules that find why Docker does not answer, or does not run containers. Begin with `daemon`."""
