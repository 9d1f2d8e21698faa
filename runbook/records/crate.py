"""Export a record as an RO-Crate: a ZIP file with metadata that archives and catalogues of research data understand.

The files of the record are in a directory with its name, as they were sealed, so that it can be verified after
unpacking.

Sources: https://www.researchobject.org/ro-crate/specification/1.1/root-data-entity and …/1.1/provenance.
"""

import json
import mimetypes
import zipfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any
from urllib.parse import quote

from runbook._util.ownership import choose_file_mode, give_to_owner
from runbook.errors import RecordError
from runbook.records import files, record
from runbook.records.record import RECORD
from runbook.records.verification import verify

METADATA = "ro-crate-metadata.json"
TYPES = {".jsonl": "application/jsonl", ".ipynb": "application/x-ipynb+json", ".sha256": "text/plain"}


def export(directory: Path, target: Path) -> None:
    """Verify a closed record, and write its files and RO-Crate metadata to the new ZIP file `target`.

    A notebook that Jupyter has saved again since the record closed is exported with its original content.

    Raises RecordError if the record is not intact or not closed, or the file exists or cannot be written.
    """
    verified = verify(directory)
    if not (verified.closed and verified.ok):
        hint = f"run: runbook record verify {directory}"
        raise RecordError(f"{directory}: {verified.verdict}: only closed, intact records are exported", hint)
    name, names = record.name_of(directory), verified.list_files()
    sizes = {file: (directory / file).stat().st_size for file in names}
    original_notebooks = {path.relative_to(directory).as_posix(): content for path, content in verified.viewed.items()}
    sizes |= {file: len(content) for file, content in original_notebooks.items()}
    metadata = _build_metadata(name, json.loads(files.read(directory / RECORD)), sizes)
    try:
        target.touch(choose_file_mode(target.parent), exist_ok=False)
        with zipfile.ZipFile(target, "w", zipfile.ZIP_DEFLATED) as archive:
            archive.writestr(METADATA, json.dumps(metadata, indent=2, ensure_ascii=False))
            for file in names:
                if file in original_notebooks:
                    entry = zipfile.ZipInfo.from_file(directory / file, f"{name}/{file}")
                    archive.writestr(entry, original_notebooks[file], zipfile.ZIP_DEFLATED)
                else:
                    archive.write(directory / file, f"{name}/{file}")
        give_to_owner(target)
    except FileExistsError as error:
        raise RecordError(f"{target}: exists already", "name another file") from error
    except OSError as error:
        target.unlink(missing_ok=True)
        message = f"{target}: cannot be written: {error.strerror or error}"
        raise RecordError(message, "free disk space, or name another file") from error


def _build_metadata(name: str, content: Mapping[str, Any], sizes: Mapping[str, int]) -> dict[str, Any]:
    """Return the content of ro-crate-metadata.json. `content`: that of `record.json`; `sizes`: bytes by file."""
    ids = {file: f"{name}/{quote(file)}" for file in sizes}
    summary = f"{content['mode']} of the site {content['site']}: {content['outcome']}"
    if "scope" in content and not content["scope"]["whole"]:
        summary += ", within the scope that record.json names"
    operator, software = f"#{quote(content['operator'])}", "#runbook"
    root = {
        "@id": "./",
        "@type": "Dataset",
        "name": f"Record {name}",
        "description": f"Record of a rollout with runbook, {summary}",
        "datePublished": content["finished"],
        "license": "All rights reserved",
        "hasPart": [{"@id": f"{name}/"}],
        "mentions": [{"@id": "#rollout"}],
    }
    rollout = {
        "@id": "#rollout",
        "@type": "CreateAction",
        "name": summary,
        "startTime": content["started"],
        "endTime": content["finished"],
        "agent": {"@id": operator},
        "instrument": {"@id": software},
        "result": [{"@id": f"{name}/"}],
    }
    return {
        "@context": "https://w3id.org/ro/crate/1.1/context",
        "@graph": [
            {
                "@id": METADATA,
                "@type": "CreativeWork",
                "conformsTo": {"@id": "https://w3id.org/ro/crate/1.1"},
                "about": {"@id": "./"},
            },
            root,
            {"@id": f"{name}/", "@type": "Dataset", "name": name, "hasPart": [{"@id": part} for part in ids.values()]},
            *(_describe_file(ids[file], file, size) for file, size in sizes.items()),
            rollout,
            {"@id": operator, "@type": "Person", "name": content["operator"]},
            {"@id": software, "@type": "SoftwareApplication", "name": "runbook", "version": content["commit"] or ""},
        ],
    }


def _describe_file(identifier: str, name: str, size: int) -> dict[str, Any]:
    kind = TYPES.get(Path(name).suffix) or mimetypes.guess_type(name)[0] or "application/octet-stream"
    return {"@id": identifier, "@type": "File", "name": name, "encodingFormat": kind, "contentSize": str(size)}
