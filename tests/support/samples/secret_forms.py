"""A form of secret for each rule of masking."""

import random
import string

KNOWN = "Vq31xTzk8Rw5known"
"""A secret of the parameter file."""
FORMS = {
    "known": "login root {}",
    "url": "connect zk://me:{}@node1/mesos",
    "variable": "docker run -e ANY={} --name web",
    "json": """serve '{{"env": {{"ANY": "{}"}}}}'""",
    "name": "DB_PASSWORD={} serve",
    "option": "serve --api-token {}",
    "setting": "password = {}",
    "look": "LICENSE_KEY={} serve",
    "program": "mysql -uroot -p{} shop",
}
_OF_VARIABLES = ("variable", "json")


def plant(source, *, known=True):
    """Return a text with each form between two ordinary words, and its secrets by source and form.

    In a person's note and in an app, a variable is a secret only by its name or the form of its value.
    """
    draw = random.Random(source)
    forms = [form for form in FORMS if (known or form != "known")]
    forms = [form for form in forms if source not in ("markdown", "app") or form not in _OF_VARIABLES]
    secrets = {form: "Z8" + "".join(draw.choices(string.ascii_letters + string.digits, k=14)) for form in forms}
    secrets |= {"known": KNOWN} if known else {}
    lines = [
        f"echo before-{source}",
        *(FORMS[form].format(secrets[form]) for form in forms),
        f"echo after-{source}",
        "",
    ]
    return "\n".join(lines), {(source, form): secret for form, secret in secrets.items()}
