# Docker's engine with the layout of Docker's own packages and Debian's binaries. `docker` is a wrapper, because Mesos
# refuses the version that Debian's client prints ('Invalid version component 24+dfsg1').
%define docker_version %(%{_sourcedir}/debs/usr/bin/docker --version | sed -E 's/^Docker version ([0-9.]+).*/\\1/')

Name:      docker-engine
Version:   %{docker_version}
Release:   1
Summary:   Docker container engine, for rehearsals
License:   ASL 2.0
AutoReqProv: no
Source0:   docker.sh
Source1:   docker.service
Source2:   docker.socket
Source3:   docker-1.11
Source4:   flags-1.11.sh

%description
The engine, its client, containerd and runc, from Debian's packages of the same programs.

%prep
%build

%install
cd %{_sourcedir}/debs
for program in usr/bin/containerd usr/bin/containerd-shim-runc-v2; do
  install -Dm 0755 $program %{buildroot}/$program
done
for program in usr/sbin/dockerd usr/sbin/docker-proxy usr/sbin/runc; do
  install -Dm 0755 $program %{buildroot}/usr/bin/${program##*/}
done
install -Dm 0755 usr/bin/docker %{buildroot}/usr/libexec/docker/docker
install -Dm 0755 %{SOURCE0} %{buildroot}/usr/bin/docker
install -Dm 0755 %{SOURCE3} %{buildroot}/opt/centos7/bin/docker
install -Dm 0644 %{SOURCE4} %{buildroot}/opt/centos7/lib/docker-flags.sh
mkdir -p %{buildroot}/usr/lib
cp -a lib/*/libdevmapper.so.* %{buildroot}/usr/lib/
install -Dm 0644 %{SOURCE1} %{buildroot}%{_unitdir}/docker.service
install -Dm 0644 %{SOURCE2} %{buildroot}%{_unitdir}/docker.socket

%post
getent group docker >/dev/null || groupadd --system docker
ldconfig
systemctl daemon-reload

%preun
[ "$1" -gt 0 ] || systemctl disable --now docker.service docker.socket

%postun
ldconfig
systemctl daemon-reload

%files
/usr/bin/*
/usr/libexec/docker
/opt/centos7/bin/docker
/opt/centos7/lib/docker-flags.sh
/usr/lib/libdevmapper.so.*
%{_unitdir}/docker.service
%{_unitdir}/docker.socket
