"""The parts of a backup."""

from __future__ import annotations

from runbook.operations.backup.part import Part

PARTS: tuple[type[Part], ...] = (
    # parameters
    # software
    # configuration
    # znodes
    # mesos
    # registry
    # database
    # data
    # apps
)
"""In the order of restoring: apps start when their images and data are back."""
