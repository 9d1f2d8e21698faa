"""Secrets: references instead of values in parameter files, and the masking of every output. Begin with `reference`.

reference  `SecretReference`: what a parameter file holds. `resolve()` fetches the value and registers it
redaction  `redact`, `redact_data`: remove the registered values, in all common encodings, from any output
masking    `mask`, `mask_data`: for everything read from a cluster, which also has secrets of other programs;
           `mask_message`: for the texts of a step, where they are recorded
exits      `mask_output`: the one mask for all text that leaves the process; `mask_outputs` applies it to data
definitions  `list_task_secrets`: the secrets that an app passes to its tasks
logs       `mask_log`: for the log of a task or a container, with the secrets of its own environment
scripts    `mask_script`: for shell text, of which every command stays. `shell_words` splits it
cells      `mask_cell`: for the source of a notebook
programs   where programs take passwords, for `masking`, `scripts` and `literals`
words      the names and looks of secrets, for all other modules
literals   `spans`: where a text has secrets, for the export
recognition  `is_plain_secret`, `holds_secret`, `may_hold_secret`: whether a value may stand in a parameter file

Each process (a rollout, the kernels of its notebooks) has a redactor of its own, which knows a secret only after the
process has resolved the reference itself.
"""

from runbook.secrets.exits import mask_output, mask_outputs
from runbook.secrets.masking import mask, mask_arguments, mask_data, mask_message
from runbook.secrets.redaction import MASK, SHORTEST, Redactor, Secret, redact, redact_data, register
from runbook.secrets.reference import (
    LONGEST,
    Place,
    SecretReference,
    is_reference,
    located_references,
    names_of_secrets,
    references,
    reveal,
)
from runbook.secrets.words import SECRET_WORDS

__all__ = [
    "LONGEST",
    "MASK",
    "SECRET_WORDS",
    "SHORTEST",
    "Place",
    "Redactor",
    "Secret",
    "SecretReference",
    "is_reference",
    "located_references",
    "mask",
    "mask_arguments",
    "mask_data",
    "mask_message",
    "mask_output",
    "mask_outputs",
    "names_of_secrets",
    "redact",
    "redact_data",
    "references",
    "register",
    "reveal",
]
