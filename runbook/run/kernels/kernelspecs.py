"""Which Python runs the notebooks of the runbook."""

import sys

from jupyter_client.kernelspec import NATIVE_KERNEL_NAME, KernelSpec, KernelSpecManager
lazy from ipykernel.kernelspec import RESOURCES, get_kernel_dict

from runbook.run.kernels import provisioner, startup

KERNEL = [sys.executable, "-P", "-m", "runbook.run.kernels.kernel_app"]
"""The command of a kernel. `-P` keeps files of the working directory from replacing this package or a library."""


class OwnPython(KernelSpecManager):
    """Finds kernelspecs as Jupyter does, except that `python3` is always the Python of this process.

    A kernelspec of that name from another environment lacks the runbook, or has another version of it
    (conda/conda#2953).
    """

    def get_kernel_spec(self, kernel_name: str) -> KernelSpec:
        """Return the kernelspec of this name. Raises NoSuchKernel."""
        if kernel_name.lower() == NATIVE_KERNEL_NAME:
            spec = KernelSpec(resource_dir=RESOURCES, **get_kernel_dict())
            spec.argv = [*KERNEL, "-f", "{connection_file}", f"--ext={startup.__name__}"]
            # The operator may have another default, which starts kernels elsewhere.
            name = provisioner.NAME if provisioner.is_installed() else provisioner.LOCAL
            spec.metadata["kernel_provisioner"] = {"provisioner_name": name}
            return spec
        return super().get_kernel_spec(kernel_name)
