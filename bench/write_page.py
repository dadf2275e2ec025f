"""The command line of `bench/run`: measures the sections of docs/benchmarks.md and writes the page.

Each section's result is stored as soon as it is measured. A later run with the same binaries on the same machine measures
only the missing sections. The exit status is 1 if a section failed or the page lacks one.
"""

import argparse
import dataclasses
import pathlib
import signal
import sys
import time
import traceback
from typing import Any

import index_only
from page import document, store
from page.context import Context, Options
from page.section import Section
from page.sections import SECTIONS

OUT = pathlib.Path(__file__).resolve().parent / "out"
# faiss is the best known of the libraries, and SVS the fastest. Each further one adds about half a minute.
LIBRARIES = ["faiss", "SVS"]


def parse_arguments() -> argparse.Namespace:
    names = [section.name for section in SECTIONS]
    parser = argparse.ArgumentParser("bench/run", description=__doc__, allow_abbrev=False)
    add = parser.add_argument
    add("--report", type=pathlib.Path, metavar="DIR", help="write the page here; `docs` also updates README.md")
    add("--quiver", type=pathlib.Path, metavar="FILE", help="a server built with --release; cargo is then not run")
    add("--sweep", type=pathlib.Path, metavar="FILE", help="the example `sweep` of quiver-index, built with --release")
    add("--commit", help="the commit from which the binaries were built (default: HEAD)")
    add("--dist", action="store_true", help="measure the server that scripts/dist builds")
    add("--data", type=pathlib.Path, required=True, metavar="DIR", help="the directory of the WordNet set")
    add("--only", nargs="+", choices=names, default=names, metavar="SECTION", help=f"of {', '.join(names)}")
    add("--again", action="store_true", help="also measure the selected sections that have a stored result")
    add("--render", action="store_true", help="measure nothing, and write the page from the stored results")
    add("--smoke", action="store_true", help="try every section on a few rows, with any build; the figures are void")
    add("--seconds", type=float, help="the length of one timed run (default: 1)")
    add("--libraries", nargs="*", choices=index_only.LIBRARIES, default=LIBRARIES, help="the peers of the index alone")
    add("--all-filters", action="store_true", help="measure every filter of bench/wire.py")
    add("--out", type=pathlib.Path, metavar="DIR", help="where results are stored (default: under bench/out)")
    arguments = parser.parse_args()
    arguments.build = "smoke" if arguments.smoke else "dist" if arguments.dist else "release"
    arguments.out = arguments.out or OUT / arguments.build
    if arguments.smoke:
        arguments.report = arguments.report or arguments.out
    if arguments.render:
        if not arguments.report:
            parser.error("--render needs --report")
        return arguments
    for path in [arguments.quiver, arguments.sweep, arguments.data]:
        if path and not path.exists():
            parser.error(f"{path} does not exist")
    if not arguments.quiver:
        parser.error("--quiver is missing")
    if arguments.quiver.resolve().parent.name == "debug" and not arguments.smoke:
        parser.error("a debug build can only be used with --smoke")
    if arguments.seconds is not None and arguments.seconds <= 0:
        parser.error("--seconds must be positive")
    return arguments


def measure(sections: list[Section[Any]], context: Context, results: store.Store, origin: store.Origin) -> list[str]:
    """Stores the result of each section, and returns the names of those that failed."""
    failed = []
    for section in sections:
        print(f"{section.name}: measuring")
        begun = time.monotonic()
        try:
            if not section.shares_servers:
                context.stop_shared_servers()
            result = section.measure(context)
            seconds, today = time.monotonic() - begun, time.strftime("%Y-%m-%d")
            results.save(section.name, store.Record(origin, today, round(seconds, 1), dict(context.peers), result))
            print(f"{section.name}: done in {seconds:.0f} s")
        except Exception:  # noqa: BLE001 - the other sections are still worth measuring
            traceback.print_exc()
            print(f"{section.name}: FAILED after {time.monotonic() - begun:.0f} s")
            failed.append(section.name)
    return failed


def measure_missing(arguments: argparse.Namespace, results: store.Store) -> list[str]:
    origin = store.Origin.of(arguments.quiver, arguments.sweep, arguments.build, arguments.commit)
    stored = results.load(section.name for section in SECTIONS)
    current = {name: record for name, record in stored.items() if record.origin.matches(origin)}
    if current and not arguments.commit:
        # HEAD may have moved since this binary was first measured.
        origin = dataclasses.replace(origin, commit=next(iter(current.values())).origin.commit)
    selected = [section for section in SECTIONS if section.name in arguments.only]
    if not arguments.again and (known := [section.name for section in selected if section.name in current]):
        print(f"already measured, and repeated only with --again: {', '.join(known)}")
        selected = [section for section in selected if section.name not in known]
    options = Options(
        quiver=str(arguments.quiver.resolve()),
        sweep=arguments.sweep and arguments.sweep.resolve(),
        wordnet=arguments.data,
        seconds=arguments.seconds or (0.1 if arguments.smoke else 1.0),
        libraries=arguments.libraries,
        has_all_filters=arguments.all_filters,
        is_smoke=arguments.smoke,
    )
    context = Context(options)
    try:
        return measure(selected, context, results, origin)
    finally:
        context.stop_shared_servers()


def main() -> None:
    arguments = parse_arguments()
    # SIGTERM must unwind the stack as Ctrl-C does, or the servers would keep running.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    results = store.Store(arguments.out)
    failed = [] if arguments.render else measure_missing(arguments, results)
    missing: list[str] = []
    if arguments.report:
        try:
            missing = document.write(SECTIONS, results.load(section.name for section in SECTIONS), arguments.report)
        except document.Refused as refusal:
            sys.exit(f"The page was not written: {refusal}")
    if failed:
        print(f"These sections failed: {', '.join(failed)}. The same command measures them again.", file=sys.stderr)
    if missing:
        print(f"The page lacks these sections: {', '.join(missing)}.", file=sys.stderr)
    sys.exit(1 if failed or missing else 0)


if __name__ == "__main__":
    main()
