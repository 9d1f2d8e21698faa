"""Build the Kustomize base of an export, and the first file for the operator's patches.

The patches are a Component: Kustomize refuses an overlay that lies inside its base. So `kubectl apply -k` of the
export's own directory includes them, and so does every overlay that uses it as a base.
"""

import re
from collections.abc import Sequence
from pathlib import Path

from runbook.errors import ParameterError
from runbook.export.directory import PATCHES
from runbook.export.yaml_text import documents
from runbook.site.source import read_text

FILE = "kustomization.yaml"

_COMPONENT = """\
# Your changes to the exported objects. The export never changes this directory.
# They apply with `kubectl apply -k` of the directory above, and not with `kubectl apply -f`.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component

# Files in this directory with further objects, such as a PodDisruptionBudget.
resources: []

# Files in this directory with the fields to change. For example:
#   - path: web.yaml
#     target: {kind: Deployment, name: web}
patches: []
"""


def base(resources: Sequence[str]) -> dict[str, str]:
    """Return the name and text of the kustomization that lists these files."""
    content = {"apiVersion": "kustomize.config.k8s.io/v1beta1", "kind": "Kustomization", "resources": list(resources)}
    comment = f"Each app follows its dependencies. Put your own changes into {PATCHES}/."
    return {FILE: documents({**content, "components": [PATCHES]}, comment=comment)}


def first_patches(directory: Path) -> dict[str, str]:
    """Return the name and text of the template for `patches/`, or {} if `directory` has a kustomization there.

    Raises ParameterError if something else has its place, with which Kustomize would fail.
    """
    patches, hint = directory / PATCHES, f"the export lists {PATCHES}/ under `components`: "
    if patches.exists() and not patches.is_dir():
        raise ParameterError.of(patches, "", "is not a directory", f"{hint}rename this file")
    for name in (FILE, "kustomization.yml", "Kustomization"):
        if (patches / name).exists():
            if not re.search(r"""\bkind["']?\s*:\s*["']?Component\b""", read_text(patches / name)):
                hint += "write `kind: Component` with the apiVersion v1alpha1, or rename the directory"
                raise ParameterError.of(patches / name, "kind", "expected Component", hint)
            return {}
    return {f"{PATCHES}/{FILE}": _COMPONENT}
