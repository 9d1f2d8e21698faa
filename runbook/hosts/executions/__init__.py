"""What a change sends, and what comes back: the scripts of hosts, the requests to APIs, and SQL.

Begin with `execution`.

execution     `Execution`, the lines that matter in a script, and how executions are read from events
recording     records each before it is sent, and again when it has ended
script_text   takes payloads and secrets out of scripts and outputs
views         executions as HTML and as lines
own_commands  commands that an operator runs from a cell
"""
