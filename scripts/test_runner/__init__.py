"""The code behind `scripts/test`. It uses only the standard library, because it installs everything else.

`plans` lists the steps of each mode, `schedule` runs them side by side, `prerequisites` checks the machine, `clients` installs
clients without root, and `rust` builds and runs the Rust tests.
"""
