"""The in-toto statements of a record: the run and its inputs (SLSA Provenance), and the results of `verify` (SVR).

They follow from `record.json` alone, so that everyone can check them. docs/record-format.md describes the fields.

Sources: https://in-toto.io/Statement/v1, https://slsa.dev/spec/v1.0/provenance,
https://in-toto.io/attestation/svr/v0.1.
"""

import json
from collections.abc import Iterator, Mapping
from typing import Any

from runbook._util.hashing import sha256
from runbook.engine.modes import Mode, Status
from runbook.engine.outcomes import Outcome
from runbook.records import fast_json, record_json
from runbook.records.record import RECORD, SEAL

PROVENANCE, VERIFICATION = "record.intoto.json", "verification.intoto.json"
STATEMENTS = (PROVENANCE, VERIFICATION)
"""The files with the statements, each in an envelope (`runbook.signing.envelope`)."""
SINCE = 3
"""The first format of records that have statements."""
BUILD_TYPE = "urn:runbook:rollout:v1"
VERIFIER = "urn:runbook:verify:v1"
_PREFIX = "RUNBOOK"
_SELECTING = {"from": "first", "to": "last", "hosts": "hosts"}  # options of the command, and their fields in `scope`

Content = Mapping[str, Any]


def has_statements(content: Content) -> bool:
    form = content.get("format")
    return type(form) is int and form >= SINCE


def derive(data: bytes) -> dict[str, bytes]:
    """Return the statements of a record as JSON, by the name of their file; none for records before format 3.

    `data` is the content of `record.json`. Raises one of `journal.MALFORMED` if it is damaged.
    """
    return of_content(fast_json.loads(data), data)


def of_content(content: Content, data: bytes) -> dict[str, bytes]:
    """Return a record's statements as JSON, by file name. `data` is `record.json`, and `content` the same, parsed."""
    if not has_statements(content):
        return {}
    hashes = {**content["files"], RECORD: sha256(data), SEAL: sha256(record_json.seal(data))}
    subject = [_build_descriptor(name, digest) for name, digest in sorted(hashes.items())]
    predicates = {PROVENANCE: ("https://slsa.dev/provenance/v1", _build_provenance(content))}
    if content["mode"] == Mode.VERIFY:
        predicates[VERIFICATION] = ("https://in-toto.io/attestation/svr/v0.1", _build_verification(content))
    return {
        name: _serialize_statement(
            {
                "_type": "https://in-toto.io/Statement/v1",
                "subject": subject,
                "predicateType": kind,
                "predicate": predicate,
            }
        )
        for name, (kind, predicate) in predicates.items()
    }


def _build_provenance(content: Content) -> dict[str, Any]:
    """Return the SLSA Provenance predicate: the run's parameters, approved gates, inputs, operator and times."""
    previous, scope = content["previous"] or {}, content.get("scope", {})
    byproducts = [_build_descriptor("journal head", content["journal"]["last"], line=content["journal"]["lines"])]
    if envelope := previous.get("envelope"):
        byproducts.append(_build_descriptor(f"{previous['record']}/{PROVENANCE}", envelope))
    return {
        "buildDefinition": {
            "buildType": BUILD_TYPE,
            "externalParameters": {
                "site": content["site"],
                "mode": content["mode"],
                "chapters": [chapter["number"] for chapter in content["chapters"]],
                "gates": list(_list_approved_gates(content)),
                **{option: scope[name] for option, name in _SELECTING.items() if scope.get(name)},
            },
            **({"internalParameters": {"scope": scope}} if scope else {}),
            "resolvedDependencies": list(_list_dependencies(content)),
        },
        "runDetails": {
            "builder": {"id": f"urn:runbook:operator:{content['operator']}"},
            "metadata": {
                "invocationId": content["record"],
                "startedOn": content["started"],
                "finishedOn": content["finished"],
            },
            "byproducts": byproducts,
        },
    }


def _list_approved_gates(content: Content) -> Iterator[dict[str, Any]]:
    """Yield each approved gate of `record.json` with its section's number, and without the field `answer`."""
    for section in _list_sections(content):
        for gate in section["gates"]:
            if gate["answer"] == "approved":
                yield {"section": section["number"], **{key: gate[key] for key in gate if key != "answer"}}


def _list_dependencies(content: Content) -> Iterator[dict[str, Any]]:
    """Yield a descriptor for each input of the rollout: source, parameters, notebooks, plan, images and packages."""
    if content["commit"]:
        digest = {"gitCommit": content["commit"]}
        yield {"name": "runbook", "digest": digest, "annotations": {"dirty": content["dirty"]}}
    for path, digest in (content.get("sources") or {}).items():
        yield _build_descriptor(path, digest)
    if plan := content.get("plan"):
        yield _build_descriptor(f"{plan['record']}/{RECORD}", plan["sha256"], role="reviewed plan")
    for section in ("images", "artifacts"):
        for name, upload in content["parameters"][section].items():
            tag = {"tag": upload["tag"]} if "tag" in upload else {}
            yield _build_descriptor(f"{section}/{name}", upload["sha256"], file=upload["file"], **tag)


def _build_verification(content: Content) -> dict[str, Any]:
    """Return the SVR predicate of a `verify`: its time, its scope, and the properties that held."""
    return {
        "verifier": {"id": VERIFIER},
        "timeCreated": content["finished"],
        "properties": _list_held_properties(content),
        **({"scope": content["scope"]} if "scope" in content else {}),
    }


def _list_held_properties(content: Content) -> list[str]:
    """Return the names (no drift, chapter, section, check) that held in every `verify` run of the record.

    In format 3, which has no scope, what was left out counts as held.
    """
    verified = [chapter for chapter in content["chapters"] if chapter.get("mode", Mode.VERIFY) == Mode.VERIFY]
    content = {**content, "chapters": verified}  # a plan in the same record attests nothing
    scope = content.get("scope")
    examined = {f"{_PREFIX}_NO_DRIFT": content["outcome"] == Outcome.OK and (not scope or _has_compared_all(content))}

    def examine(name: str, holds: bool) -> None:
        examined[name] = examined.get(name, True) and holds

    for chapter in content["chapters"]:
        holds = chapter["outcome"] == Outcome.OK and (not scope or _is_whole(chapter, scope))
        examine(f"{_PREFIX}_CHAPTER_{chapter['number']}", holds)
    for section in filter(lambda section: section["number"], _list_sections(content)):
        holds = section["outcome"] == Outcome.OK and (
            not scope or (_has_step_or_check(section) and _has_all_hosts(scope))
        )
        examine(f"{_PREFIX}_SECTION_{section['number']}", holds)
        for check in section["checks"]:
            examine(f"{_PREFIX}_CHECK_{section['number']}: {check['name']}", check["holds"])
    return [name for name, holds in examined.items() if holds]


def _has_compared_all(content: Content) -> bool:
    """Return whether the desired state of all chapters was compared on all hosts.

    Drift is a difference from that state. So an active check that was not evaluated does not count against this, and
    neither does a drill, which skips itself as a whole outside `apply`. The scope names both.
    """
    partial = (section for section in _list_sections(content) if section["outcome"] == Outcome.PARTIAL)
    return (
        content["scope"]["whole"]
        and all(chapter["outcome"] == Outcome.OK for chapter in content["chapters"])
        and not any(step["status"] == Status.SKIPPED for section in partial for step in section["steps"])
    )


def _is_whole(chapter: Content, scope: Content) -> bool:
    """Return whether all sections of a chapter ran on all hosts, examined something, and left nothing out."""
    all_ran = not chapter["not_run"] if "not_run" in chapter else scope["rollout"]
    sections = chapter["sections"]
    is_omission = any(Outcome(section["outcome"]).is_omission for section in sections)
    return all_ran and _has_all_hosts(scope) and not is_omission and any(map(_has_step_or_check, sections))


def _has_all_hosts(scope: Content) -> bool:
    return not (scope["hosts"] or scope.get("read_only"))


def _has_step_or_check(section: Content) -> bool:
    """Return whether a section has a step or a check. One that only shows a table attests nothing."""
    return bool(section["steps"] or section["checks"])


def _list_sections(content: Content) -> Iterator[Content]:
    return (section for chapter in content["chapters"] for section in chapter["sections"])


def _build_descriptor(name: str, digest: str, **annotations: Any) -> dict[str, Any]:
    """Return a ResourceDescriptor of in-toto."""
    return {"name": name, "digest": {"sha256": digest}, **({"annotations": annotations} if annotations else {})}


def _serialize_statement(statement: Mapping[str, Any]) -> bytes:
    return json.dumps(statement, ensure_ascii=False, separators=(",", ":")).encode()
