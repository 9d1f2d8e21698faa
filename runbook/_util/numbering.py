"""Tell a chapter from an operation where only a record or a notebook is at hand. A class has `is_operation`."""


def is_chapter_number(number: str) -> bool:
    """Return whether `number` is that of a chapter, such as `4`. An operation or a page has its name in that place."""
    return number.isdecimal()
