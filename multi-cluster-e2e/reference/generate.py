"""Generates the references in docs/reference, or checks that they are current. Also fails if a field of Istio has no row."""

import argparse
import difflib
import sys
from pathlib import Path

import annotation_page
import command_line
import from_sources
import istio_fields
import metrics
from markdown import ROOT


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", type=Path, help="the directory with the CLI")
    parser.add_argument("--check", action="store_true", help="change nothing, and fail if a page differs")
    parser.add_argument("--lab", action="store_true", help="also fail if the kind lab serves a metric that is not listed")
    arguments = parser.parse_args()
    pages = {
        "annotations": annotation_page.reference(),
        "chart-values": from_sources.chart_values(),
        "cli": command_line.reference(arguments.binaries.resolve()),
        "configuration": from_sources.configuration(),
        "crds": from_sources.crds(),
        "metrics": metrics.reference(),
        **istio_fields.pages(),
    }
    if errors := list(istio_fields.errors()):
        print(*errors, sep="\n")
        return 1
    differences = [f"not listed: {row}" for row in sorted(metrics.unlisted(pages["metrics"]))] if arguments.lab else []
    for name, text in pages.items():
        path = ROOT / f"docs/reference/{name}.md"
        if not arguments.check:
            path.write_text(text)
        differences += difflib.unified_diff(
            path.read_text().splitlines(), text.splitlines(), path.name, "generated", lineterm="", n=0
        )
    print(*differences, "run `make docs`" if differences else f"{len(pages)} generated pages are current", sep="\n")
    return int(bool(differences))


if __name__ == "__main__":
    sys.exit(main())
