"""Places in the repository."""

from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[2]
PAYLOADS = CHECKOUT / "tests" / "payloads"
