"""Random statements that run many times over large indexed tables, compared with PostgreSQL.

A statement's first execution is planned for its values. Cached plans, the inline executor and the index rules take over
later, so each statement runs repeatedly with changing values, with writes and DDL in between.

| module | job |
|---|---|
| `syntax` | statements as trees with parameters, and their SQL text |
| `values` | the values of columns and parameters |
| `schema` | tables, indexes, data and DDL |
| `expressions`, `relations`, `queries`, `writes` | the grammar |
| `rounds` | the sequence of steps that a seed stands for |
| `connections`, `runner` | executing the steps on both servers and comparing the answers |
| `reduce` | shrinking a difference to a short script |
| `campaign` | running many rounds |
"""
