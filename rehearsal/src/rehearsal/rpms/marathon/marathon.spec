Name:      marathon
Version:   1.1.1
Release:   1.0.472.el7
Summary:   Cluster-wide init and control system for services (a rehearsal double)
License:   MIT
BuildArch: x86_64
Requires:  /usr/bin/python3
Source0:   marathon-framework
Source1:   marathon
Source2:   marathon.service
Source3:   common.tar
Source4:   marathon.tar

%description
Replaces Mesosphere's package of Marathon 1.1.1 in rehearsals: the same unit, start script and configuration, with a
double of the program in Python. It identifies itself as a double in --help and on its page.

%install
home=%{buildroot}/usr/libexec/marathon-rehearsal
install -d $home/doubles
install -Dm 0755 %{SOURCE0} %{buildroot}%{_bindir}/marathon
install -m 0755 %{SOURCE1} $home/marathon
install -Dm 0644 %{SOURCE2} %{buildroot}%{_unitdir}/marathon.service
for double in %{SOURCE3} %{SOURCE4}; do tar -xf $double -C $home/doubles; done
python3 -m compileall -q -s %{buildroot} $home

%post
systemctl daemon-reload
systemctl enable marathon.service

%preun
[ "$1" -gt 0 ] || systemctl disable --now marathon.service

%postun
systemctl daemon-reload

%files
%{_bindir}/marathon
%{_unitdir}/marathon.service
/usr/libexec/marathon-rehearsal
