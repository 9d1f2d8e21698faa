"""The two example apps of the 2016 guide, as `parameters/production.yml` declares them."""

from pathlib import Path

import yaml

DEMONSTRATIONS = yaml.safe_load((Path(__file__).parents[3] / "parameters/production.yml").read_text())["apps"]
WITH_DEMONSTRATIONS = "\n" + yaml.safe_dump({"apps": DEMONSTRATIONS})
"""The section, to append to a parameter file."""
