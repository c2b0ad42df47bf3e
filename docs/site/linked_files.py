"""An mdBook preprocessor that adds every linked file of the repository to the book.

The pages use relative links, which work in a clone and on GitHub. mdBook renders only the pages below docs/, so a
link to ARCHITECTURE.md or to a source file would be broken. Each such file becomes a page below `repository/`.
The site has no directory listings, so a link to a directory becomes plain text.
"""

import json
import os
import re
import sys
from pathlib import Path

DOCS = Path(__file__).resolve().parents[1]
ROOT = DOCS.parent
PICTURES = {".png", ".svg"}
# The first two alternatives consume fenced and inline code, so that nothing in it is taken for a link.
LINK = re.compile(
    r"^ *(`{3,}).*?^ *\1|`[^`\s]+`|\[(?P<text>[^\[\]]*)\]\((?P<path>[^\s:#)]+)(?P<anchor>[^\s:)]*)\)",
    re.DOTALL | re.MULTILINE,
)


def chapters(items):
    for item in items:
        if "Chapter" in item:
            yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


def new_chapter(name, path, content):
    return {"name": name, "path": path, "content": content, "sub_items": [], "parent_names": []}


def path_in_book(file):
    """Returns the path of the chapter for a file that mdBook cannot render in place."""
    # Some web servers hide names that start with a dot, such as .github.
    return f"repository/{file.relative_to(ROOT).as_posix().removesuffix('.md').lstrip('.')}.md"


def chapter_for(file):
    """Returns a chapter that shows a Markdown file as a page, and any other file as code."""
    name = file.relative_to(ROOT).as_posix()
    content = file.read_text("utf-8")
    if file.suffix != ".md":
        content = f"# `{name}`\n\n````{file.suffix[1:] or 'text'}\n{content.rstrip()}\n````\n"
    return new_chapter(name, path_in_book(file), content)


def add_linked_files(book):
    """Rewrites the links of all chapters, and returns the new chapters that they need."""
    by_file = {(DOCS / chapter["source_path"]).resolve(): chapter for chapter in chapters(book["items"])}
    for file, chapter in by_file.items():
        if DOCS not in file.parents:
            chapter["path"] = path_in_book(file)
    pending, added = list(by_file), []

    def rewrite(file, match):
        if not match["path"]:
            return match[0]
        target = (file.parent / match["path"]).resolve()
        if target.is_dir():
            return match["text"]
        if not target.exists():
            sys.exit(f"{file} links to {match['path']}, which does not exist. Correct or remove the link.")
        if target.suffix in PICTURES:
            path = target.relative_to(DOCS)
        else:
            if target not in by_file:
                by_file[target] = chapter_for(target)
                pending.append(target)
                added.append(by_file[target])
            path = by_file[target]["path"]
        relative = os.path.relpath(path, Path(by_file[file]["path"]).parent)
        return f"[{match['text']}]({relative}{match['anchor']})"

    while pending:
        file = pending.pop()
        by_file[file]["content"] = LINK.sub(lambda match: rewrite(file, match), by_file[file]["content"])
    return sorted(added, key=lambda chapter: chapter["name"])


def main():
    if sys.argv[1:2] == ["supports"]:
        return
    _, book = json.load(sys.stdin.buffer)
    added = add_linked_files(book)
    entries = "".join(f"- [{chapter['name']}]({chapter['path']})\n" for chapter in added)
    title = "Repository files"
    index = new_chapter(title, "repository.md", f"# {title}\n\nThe documentation links to these files.\n\n{entries}")
    # mdBook derives the nesting of the sidebar from the section numbers.
    section = len(book["items"])
    index["number"] = [section]
    index["sub_items"] = [{"Chapter": {**chapter, "number": [section, n]}} for n, chapter in enumerate(added, 1)]
    book["items"].append({"Chapter": index})
    json.dump(book, sys.stdout)


main()
