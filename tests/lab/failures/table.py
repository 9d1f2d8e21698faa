"""All scenes, by their names."""

from tests.lab.failures import apps, inputs, logins, operations, rollouts

SCENES = {scene.name: scene for area in (inputs, logins, apps, rollouts, operations) for scene in area.SCENES}
