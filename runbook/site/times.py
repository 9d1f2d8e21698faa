"""The one reader of times that people type. It accepts the dates with times that the commands print.

The manual offers `today 14:05`, `yesterday`, `14:05`, `2026-11-30 14:05 UTC` and `2 hours ago` for choosing a backup.
`datetime.fromisoformat` refuses each of them, so it only gets the date and the time of day.
"""

import re
from datetime import UTC, date, datetime, time, timedelta, timezone, tzinfo

UNITS = {"m": "minutes", "h": "hours", "d": "days", "w": "weeks", "min": "minutes", "mo": "months", "y": "years"}
_LENGTHS = {
    "minutes": timedelta(minutes=1),
    "hours": timedelta(hours=1),
    "days": timedelta(days=1),
    "weeks": timedelta(weeks=1),
    "months": timedelta(days=31),  # the longest month and year, so that `--keep` never keeps less than was meant
    "years": timedelta(days=366),
}
_AGE = re.compile(r"(?P<count>\d{1,9}) ?(?P<unit>[a-z]+?)s?(?: ago)?", re.ASCII)
_CALENDAR = re.compile(
    r"""(?P<day> today | yesterday | (?P<date> \d{4}-\d\d-\d\d | \d{8} | \d{4}-?w\d\d(?:-?\d)? ) )?
        (?: (?(day) (?:\ at\ |[ t_/,.:@]) | t? )
            (?P<clock> \d\d?:\d\d (?::\d\d(?:[.,]\d+)?)? | (?(date) (?:\d{6}(?:[.,]\d+)?|\d{4}|\d\d) | (?!) ) ) )?
        (?: \ ?(?P<name>z|[a-z]{3,5}) | (?P<gap>\ ?(?:utc|gmt)?) (?P<offset>[+-]\d\d(?::?\d\d)?) )?""",
    re.VERBOSE | re.ASCII,
)
_OFFSET_HINT = "write the time with its offset from UTC, such as 14:05 +01:00"


class NotATime(ValueError):
    """A text that is no time, or that has two readings. Without a `hint`, the caller gives its own examples."""

    def __init__(self, message: str, hint: str = "") -> None:
        super().__init__(message, hint)
        self.message, self.hint = message, hint


def read_time(text: str, now: datetime, zone: tzinfo | None) -> tuple[datetime, bool]:
    """Parse a date, a date with a time, or an age. Return the moment, and whether `zone` was assumed for it.

    `zone=None` means local time, which `today`, `yesterday` and a bare time require. A date alone means its beginning.
    Raises NotATime.
    """
    words = " ".join(text.lower().split())
    try:
        if (age := _parse_age(words)) is not None:
            return (now - age).astimezone(zone), False
        match = _CALENDAR.fullmatch(words)
        if match and (match["date"] or (zone is None and (match["day"] or match["clock"]))):
            return _build_moment(text, match, now, zone), not (match["name"] or match["offset"])
    except NotATime:
        raise
    except (ValueError, OverflowError) as error:
        raise NotATime(f"{text!r} is not a time: {error}") from error
    raise NotATime(f"{text!r} is not a time")


def _parse_age(words: str) -> timedelta | None:
    """Return the length of an age such as `3 days ago`; None if the text is no age, or has the ambiguous unit `m`."""
    match = _AGE.fullmatch(words)
    if match is None or match["unit"] == "m":  # minutes or months
        return None
    unit = UNITS.get(match["unit"], f"{match['unit']}s")
    if unit not in _LENGTHS:
        return None
    return int(match["count"]) * _LENGTHS[unit]


def _build_moment(text: str, match: re.Match[str], now: datetime, zone: tzinfo | None) -> datetime:
    """Return the moment of a `_CALENDAR` match, in the zone that it names, or else in `zone`. Raises NotATime."""
    clock = time.fromisoformat(re.sub(r"^(?=\d:)", "0", match["clock"] or "00:00"))
    if match["offset"]:
        zone = _parse_offset(text, match, clock)
    elif match["name"] in ("utc", "gmt", "z"):
        zone = UTC
    elif match["name"]:
        zone = None
    moment = datetime.combine(_parse_day(match["day"], now.astimezone(zone).date()), clock, zone)
    if zone is None:
        return _localize(text, moment, match["name"])
    return moment


def _parse_day(word: str | None, today: date) -> date:
    """Return the date for `today` (also for None), `yesterday`, or an ISO date. Raises ValueError."""
    if word is None or word == "today":
        return today
    if word == "yesterday":
        return today - timedelta(days=1)
    return date.fromisoformat(word.upper())


def _parse_offset(text: str, match: re.Match[str], clock: time) -> tzinfo:
    """Return the time zone of a matched UTC offset.

    Raises NotATime if no zone has it, or if it may be a time of day, its minutes, or the end of a range.
    """
    word = match["offset"]
    hours, minutes = int(word[1:3]), int(word[3:].lstrip(":") or 0)
    offset = timedelta(hours=hours, minutes=minutes)
    may_be_clock = not match["clock"]
    if word.startswith("-"):
        offset = -offset
        may_be_minutes = len(match["clock"] or "") == 2
        may_end_range = not match["date"] and (hours, minutes) > (clock.hour, clock.minute)
        may_be_clock = may_be_clock or may_be_minutes or may_end_range
    hint = "write one time, with blanks between day, time and zone: 2026-11-30 14:05, or 2026-11-30 14:05 -08:00"
    if may_be_clock and not match["gap"]:
        raise NotATime(f"{text!r} is ambiguous: {word} may be a time or a time zone", hint)
    if minutes not in (0, 30, 45) or not timedelta(hours=-12) <= offset <= timedelta(hours=14):
        raise NotATime(f"{text!r} is not a time: no time zone has the offset {word}", hint)
    return timezone(offset)


def _localize(text: str, moment: datetime, name: str | None) -> datetime:
    """Return the naive `moment` in this machine's zone. Raises NotATime if it is ambiguous, or `name` is another zone.

    The names of other zones are not unique: CST has three meanings.
    """
    readings = {datetime.fromtimestamp(moment.replace(fold=fold).timestamp(), UTC).astimezone() for fold in (0, 1)}
    readings = {reading for reading in readings if reading.replace(tzinfo=None) == moment}
    if name:
        readings = {reading for reading in readings if str(reading.tzname()).lower() == name}
        if not readings:
            message = f"{text!r} is not a time here: this machine's time zone is not {name.upper()} at that time"
            raise NotATime(message, _OFFSET_HINT)
    if len(readings) != 1:
        message = f"{text!r} is ambiguous: the clocks of this machine's time zone change at that time"
        raise NotATime(message, _OFFSET_HINT)
    return readings.pop()
