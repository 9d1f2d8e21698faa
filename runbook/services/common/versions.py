"""Versions of programs and packages, such as `0.28.1-2.0.20.centos701406`, which do not follow PEP 440."""

import re


def version_numbers(text: str) -> tuple[int, ...]:
    """Return the major, minor and, if there is one, patch number of a version; () if the text has no version."""
    match = re.search(r"\d+(?:\.\d+){1,2}", text)
    return tuple(map(int, match[0].split("."))) if match else ()


def without_distribution(version: str) -> str:
    """Return a version without the part that names the distribution for which it was packaged.

    `1.1.1-1.0.472.debian81` and `1.1.1-1.0.472.ubuntu1404` are the same program.
    """
    return re.sub(r"[.+~](ubuntu|debian|dfsg|centos|el)\d*\b.*", "", version)
