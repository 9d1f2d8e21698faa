"""A contract for import-linter: other packages use a service only through its public modules."""

from grimp import ImportGraph
from importlinter import Contract, ContractCheck, fields, output

SERVICES = "runbook.services"


class ServiceDoors(Contract):
    """`doors`: the names of the modules that every service offers.

    `types` and `exceptions` have lines `SERVICE: MODULE…`. A listed module that only its own service imports
    breaks the contract too, so that the lists only shrink.
    """

    services = fields.ListField(subfield=fields.StringField())
    doors = fields.ListField(subfield=fields.StringField())
    types = fields.ListField(subfield=fields.StringField())
    exceptions = fields.ListField(subfield=fields.StringField())

    def check(self, graph: ImportGraph, verbose: bool) -> ContractCheck:
        lines = (line.partition(":") for line in (*self.types, *self.exceptions))
        listed = {f"{SERVICES}.{service}.{name}" for service, _, names in lines for name in names.split()}
        imports = set()
        for service in self.services:
            inside = graph.find_descendants(f"{SERVICES}.{service}")
            for module in (module for module in inside if module.rpartition(".")[2] not in self.doors):
                importers = graph.find_modules_that_directly_import(module) - inside - {f"{SERVICES}.{service}"}
                imports |= {(importer, module) for importer in importers}
        problems = [f"{importer} -> {module}" for importer, module in sorted(imports) if module not in listed]
        unused = listed - {module for _, module in imports}
        problems += [f"{module} is not imported from outside: remove it from the list" for module in sorted(unused)]
        return ContractCheck(kept=not problems, metadata={"problems": problems})

    def render_broken_contract(self, check: ContractCheck) -> None:
        for problem in check.metadata["problems"]:
            output.print_error(problem, bold=False)
