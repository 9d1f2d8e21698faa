"""All scenes, by their names."""

from tests.lab.failures import apps, inputs, logins, operations, restores, rollouts

_AREAS = (inputs, logins, apps, rollouts, operations, restores)

SCENES = {scene.name: scene for area in _AREAS for scene in area.SCENES}
