Name:      marathon
Version:   1.8.222
Release:   1.el7
Summary:   Cluster-wide init and control system for services (a rehearsal double)
License:   MIT
BuildArch: x86_64
Requires:  /usr/bin/python3
Source0:   ../marathon
Source1:   marathon.service
Source2:   common.tar
Source3:   marathon.tar

%description
Replaces Mesosphere's package of Marathon 1.8.222 (tools/packager) in rehearsals. As there, the program runs as the user
marathon, and takes its flags from the variables in /etc/default/marathon only.

%install
home=%{buildroot}/usr/libexec/marathon-rehearsal
install -d $home/doubles %{buildroot}/etc/default
install -Dm 0755 %{SOURCE0} %{buildroot}/usr/share/marathon/bin/marathon
sed -i 's/1\.1\.1/%{version}/; s/^import sys$/import os, sys; os.environ["REHEARSAL_RELEASES"] = "later"/' \
    %{buildroot}/usr/share/marathon/bin/marathon
install -Dm 0644 %{SOURCE1} %{buildroot}%{_unitdir}/marathon.service
echo '# MARATHON_NAME=VALUE sets the flag --name.' >%{buildroot}/etc/default/marathon
for double in %{SOURCE2} %{SOURCE3}; do tar -xf $double -C $home/doubles; done
python3 -m compileall -q -s %{buildroot} $home

%pre
getent passwd marathon >/dev/null || useradd --system --no-create-home marathon

%post
systemctl daemon-reload
systemctl enable marathon.service

%preun
[ "$1" -gt 0 ] || systemctl disable --now marathon.service

%postun
systemctl daemon-reload

%files
%config(noreplace) /etc/default/marathon
%{_unitdir}/marathon.service
/usr/share/marathon
/usr/libexec/marathon-rehearsal
