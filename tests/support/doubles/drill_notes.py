"""The notes of drills in memory, for chapters whose hosts have no SSH."""

import pytest

from runbook.services.common.drills import DrillNote, RememberedDrill


def keep_notes_in_memory(patch: pytest.MonkeyPatch) -> None:
    notes: dict[str, str] = {}

    def write(drill: RememberedDrill, note: DrillNote) -> None:
        notes[drill.claim] = note.model_dump_json()

    patch.setattr(RememberedDrill, "_texts", property(lambda drill: {"node1": notes.get(drill.claim)}))
    patch.setattr(RememberedDrill, "_delete_saved_result", lambda drill: notes.pop(drill.claim))
    patch.setattr(RememberedDrill, "_save_result", write)
