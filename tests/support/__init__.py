"""What tests share. Import it by its full name, such as `tests.support.models.host`.

Choose the cheapest stand-in that can show the fault: `models` (data), `doubles` (servers in the process), `hosts` (real
shells), `programs` (real servers), `lab` (nodes). `samples` and `recorded` are inputs. `running` and `browser` use the
product as a person does, and `lint` checks its scripts and notebooks.
"""
