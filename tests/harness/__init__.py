"""What the suites and the benchmarks share: servers and clusters to run, load to put on them, and checks of their answers.

    servers, nodes, network      a server, a cluster of processes, and a network between them that can fail
    workload, ledger, backups    clients that record what they are told, and backups that are taken meanwhile
    history                      whether what they were told keeps the guarantees
    waiting                      waits for conditions, with one deadline
    answers, queries             answers in a form that compares, and random queries
    released, contents           the data folders of released versions, and what they hold

Nothing is installed: pytest finds the package by `pythonpath` in `pytest.ini`, and a script by the link `harness` in its
own folder. This file imports nothing, so that each environment needs only the packages of the modules that it uses.
"""
