"""The masters of Mesos (chapter 2). A change must keep the quorum of their replicated log.

Begin with `chapter`. It applies the `steps` of each host. `guards` has the preconditions of a start or a stop, which
`checks` evaluates.
"""
