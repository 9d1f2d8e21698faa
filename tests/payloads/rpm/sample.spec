# The RPM files beside this one: rpmbuild 4.18 -bb sample.spec
%define _binary_payload w2.xzdio
%define _buildhost example
%{!?top: %define top /opt/runbook-sample}

Name:      runbook-sample
Version:   1.0
Release:   1
Summary:   A package with each kind of file and script
License:   MIT
BuildArch: noarch
AutoReqProv: no
Requires:  runbook-sample-library >= 1.0
Provides:  sample(api) = 3

%description
For tests of backups.

%package library
Summary:   A dependency without files

%description library
For tests of backups.

%install
mkdir -p %{buildroot}%{top} && cd %{buildroot}%{top}
echo program > program; ln program hardlink; ln -s program symlink
echo original > settings; echo original > zk; echo manual > "it's a manual"; touch empty log

%post -p <lua>
print("post of sample")

%triggerin -p <lua> -- runbook-sample-library
print("trigger of sample")

%files
%dir %attr(0750, root, daemon) %{top}
%attr(2755, daemon, daemon) %{top}/program
%attr(2755, daemon, daemon) %{top}/hardlink
%{top}/symlink
%{top}/empty
%config(noreplace) %{top}/settings
%config(noreplace) %{top}/zk
%doc "%{top}/it's a manual"
%ghost %{top}/log

%files library
