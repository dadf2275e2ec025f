"""Measures and writes docs/benchmarks.md. `write_page.py` is the command line.

section      the interface of a section
sections     the sections, in the order of the page
context      options, data and servers that sections share
passes       searches over a fixed set of queries, for recall that compares between servers
store        stored results, and the binaries and machine that they come from
document     the page and the README's section
markdown     tables, paragraphs and numbers
plots        the style of the plots
"""
