"""The parameter file and its app files. `runbook backup extract` writes them back: a restore needs them first."""

import os
from pathlib import Path
from typing import Any

from runbook._util.wording import plural
from runbook.errors import BackupError
from runbook.operations.backup.part import Part
from runbook.store import BackupWriter


class ParameterFiles(Part):
    """The files, named from the directory that contains them all, so that their relative paths stay valid."""

    name = "parameters"

    def preview(self) -> str:
        return f"{self.site.file.name} and {plural(len(self.site.app_paths), 'app file')}"

    def save(self, writer: BackupWriter) -> dict[str, Any]:
        """Add the parameter file and its app files to `writer`. Only an unreadable parameter file is an error."""
        paths = [Path(os.path.abspath(path)) for path in (self.site.file, *self.site.app_paths)]
        top = os.path.commonpath([path.parent for path in paths])
        holds, lacks = [], {}
        for path in paths:
            name = path.relative_to(top)
            try:
                content = path.read_bytes()
            except OSError as error:
                if path == paths[0]:
                    raise BackupError(f"{path}: cannot be read: {error.strerror}", "put the file back") from error
                lacks[f"file {name}"] = f"cannot be read: {error.strerror}"
            else:
                writer.add(f"{self.name}/{name}", [content])
                holds.append(f"file {name}")
        writer.uncovered.append("the secrets and private keys that the parameters refer to")
        return {"text": self.preview(), "file": str(paths[0].relative_to(top)), "holds": sorted(holds), "lacks": lacks}
