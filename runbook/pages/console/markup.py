"""The HTML of the console. Everything from the registry and from the user is escaped."""

from collections.abc import Sequence
from datetime import datetime

from markupsafe import Markup

from runbook._util.html_text import html
from runbook._util.wording import first, plural, size
from runbook.pages.markup import definitions, error, mono, quiet, section, table
lazy from runbook.pages.console.repository import RepositoryContent, SharedLayer
lazy from runbook.pages.console.search import CatalogState

DIGITS = 12
"""Hexadecimal digits of a shortened digest, as in Docker."""
COMMAND = 300
"""Maximum number of characters shown of the command that created a layer."""

_NBSP = "\N{NO-BREAK SPACE}"  # browsers collapse ordinary spaces in the options of a list


def catalog(state: CatalogState, result: str) -> Markup:
    """Return the status line as HTML: `result`, and how many repositories were read, and when."""
    count = plural(len(state.names), "repository", "repositories")
    if state.error is not None:
        searched = f"could not read the whole catalog: {count} known"
    elif state.read_at is None:
        searched = f"reading the catalog: {count} so far …"
    else:
        searched = f"{count}, read at {state.read_at:%H:%M:%S} UTC" + (", reading again …" if state.reading else "")
        searched += "; the registry has more, which are not searched" if state.truncated else ""
    return html(t'<div class="rc-state" role="status"><b>{result}</b> {searched}</div>')


# the repository


def repository_heading(content: RepositoryContent | None, reading: bool) -> Markup:
    """Return HTML with the repository's name and its numbers of tags and of read manifests; without one, a prompt."""
    if content is None:
        return section("Tags") + quiet("Select a repository.")
    if content.listed_at is None:
        return section(mono(content.name)) + quiet("reading …" if reading else "could not read the tags")
    text = f"{plural(len(content.tags), 'tag')}, read at {content.listed_at:%H:%M:%S} UTC"
    if len(content.manifests) < len(content.tags):
        text += f"; {len(content.manifests):,} of them compared{' so far' if reading else ''}"
    return section(mono(content.name)) + quiet(text)


def tag_columns() -> Markup:
    titles = _format_tag_line("tag", "digest", "size", "layers", "created (UTC)", "same image")
    return html(t'<div class="rc-columns-head" aria-hidden="true">{titles}</div>')


def tag_row(content: RepositoryContent, tag: str) -> str:
    manifest, config = content.manifests.get(tag), content.config(tag)
    if manifest is None:
        return _format_tag_line(tag, "unreadable" if tag in content.errors else "…", "", "", "", "")
    layers = "index" if manifest.is_index else str(len(manifest.layers))
    digest = manifest.digest.partition(":")[2][:DIGITS]
    created = _format_time(config.created if config else None)
    return _format_tag_line(tag, digest, size(manifest.total), layers, created, first(content.same_image(tag), 3))


def _format_tag_line(tag: str, digest: str, size: str, layers: str, created: str, same: str) -> str:
    shortened = tag if len(tag) <= 24 else f"{tag[:17]}…{tag[-6:]}"
    line = f"{shortened:24}  {digest:14}  {size:>8}  {layers:>6}  {created:16}  {same}"
    return line.rstrip().replace(" ", _NBSP)


def image(content: RepositoryContent, tag: str) -> Markup:
    """Return HTML with the details and layers of a tag's image; or its error, or `reading …` if it is not read yet."""
    if tag in content.errors:
        return error(content.errors[tag])
    manifest, config = content.manifests.get(tag), content.config(tag)
    if manifest is None:
        return quiet("reading …")
    platform = "/".join(filter(None, (config.os, config.architecture))) if config else ""
    details = [
        ("digest", mono(manifest.digest)),
        ("other tags", first(content.same_image(tag), 20) or "none"),
        ("created", f"{_format_time(config.created)} UTC" if config and config.created else "unknown"),
        ("size", f"{size(manifest.total)} in {plural(len(manifest.layers), 'layer')}" if manifest.layers else ""),
        ("kind", ", ".join(filter(None, (manifest.kind, platform)))),
    ]
    rows = definitions((name, value) for name, value in details if value)
    if manifest.is_index:
        members = [(listed.platform or "", mono(listed.digest), size(listed.size)) for listed in manifest.manifests]
        parts = table(("platform", "manifest", "size of the manifest"), members, "Images of the index", numbers=(2,))
    else:
        parts = _render_layers(content.layers(tag))
    return html(t"<h3>{mono(tag)}</h3><dl>{rows}</dl>{parts}")


def _render_layers(layers: Sequence[SharedLayer]) -> Markup:
    """Return an HTML table of an image's layers: digest, size, other tags that use it, and its command."""
    rows = []
    for position, layer in enumerate(layers, 1):
        digits = layer.digest.partition(":")[2][:DIGITS]
        digest = html(t'<span class="rc-mono" title="{layer.digest}">{digits}</span>')
        command = layer.command if len(layer.command) <= COMMAND else f"{layer.command[:COMMAND]}…"
        created = html(t'<span class="rc-mono rc-wrap">{command}</span>')
        rows.append((str(position), digest, size(layer.size), first(layer.tags, 6) or "–", created))
    return table(("", "layer", "size", "also in", "created by"), rows, "Layers, the lowest first", numbers=(0, 2))


def _format_time(moment: datetime | None) -> str:
    return "" if moment is None else f"{moment:%Y-%m-%d %H:%M}"
