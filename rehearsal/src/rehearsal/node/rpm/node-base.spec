Name:      node-base
Version:   1.0
Release:   1
Summary:   What Debian's packages provide on a node, in RPM's terms
License:   MIT
BuildArch: noarch

# requirements of scriptlets in packages for CentOS 7
Provides:  /bin/sh /bin/bash /usr/bin/env /usr/bin/python3 /usr/sbin/useradd
Provides:  bash coreutils cronie curl grep iproute iptables logrotate nmap-ncat procps-ng rsyslog sed shadow-utils sudo
Provides:  systemd systemd-units jre jre-headless java-headless = 1:17
Provides:  rtld(GNU_HASH)
# the shared libraries of the image, by soname and symbol version
%include   %{_specdir}/sonames

%description
The nodes of the lab are Debian systems. This package has no files. It provides for RPM the capabilities of the installed
Debian packages.

%files
