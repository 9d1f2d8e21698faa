"""The parameters of one site: what a parameter file may contain, and how it is validated.

Begin with `schema`, then `site`.

site         `Site`: load a parameter file, and check the files and secrets that it names
schema       the sections, with their defaults
roles        the facts of each role: ports, memory, packages, colours, …
rules        the rules that involve several fields
software     packages, ZooKeeper and images from a backup or bundle
files        images, artifacts and certificates on this machine; zookeeper_archive checks that of ZooKeeper
values       the types of single values
times        times and ages as people type them
errors       pydantic's errors, converted to problems of the parameter file
apps         all apps of a site, and their order; app_files finds them, app_fields has the types of their fields
source       the text of a file, and its data with the line of every value; yaml_source and json_source parse it
yaml_nodes   the tree of a YAML document; yaml_parser builds it with libyaml, and yaml_errors explains its refusals;
             yaml_stand_ins lets it read what `adopt` of 0.8.0 wrote
yaml_commas  values that a comma cuts in two
characters   invisible characters, and those that only look like punctuation
limits       the limits of input
"""

from runbook.site.apps import read_app, read_apps
from runbook.site.roles import ROLES, Role, RoleFacts
from runbook.site.schema import (
    GATES,
    MYSQL_DOES_NOT_START,
    AcceptedWarning,
    ApprovalParameters,
    ArtifactParameters,
    Gate,
    GatewayParameters,
    HostParameters,
    ImageParameters,
    MesosMasterParameters,
    MesosSlaveParameters,
    MySqlParameters,
    RegistryTlsParameters,
    SshParameters,
)
from runbook.site.site import Site

__all__ = [
    "GATES",
    "MYSQL_DOES_NOT_START",
    "ROLES",
    "AcceptedWarning",
    "ApprovalParameters",
    "ArtifactParameters",
    "Gate",
    "GatewayParameters",
    "HostParameters",
    "ImageParameters",
    "MesosMasterParameters",
    "MesosSlaveParameters",
    "MySqlParameters",
    "RegistryTlsParameters",
    "Role",
    "RoleFacts",
    "Site",
    "SshParameters",
    "read_app",
    "read_apps",
]
