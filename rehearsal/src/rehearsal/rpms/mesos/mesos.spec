Name:      mesos
Version:   0.28.0
Release:   2.0.16.centos701406
Summary:   Cluster resource manager (a rehearsal double)
License:   MIT
Requires:  /usr/bin/python3
Source0:   mesos-init-wrapper
Source1:   mesos-master
Source2:   mesos-slave
Source3:   mesos-master.service
Source4:   mesos-slave.service
Source5:   mesos.default
Source6:   mesos-master.default
Source7:   mesos-slave.default
Source8:   common.tar
Source9:   mesos.tar

%description
Replaces Mesosphere's package of Mesos 0.28.0 in rehearsals: the same files, units, init wrapper and defaults, with
doubles of the daemons in Python. They identify themselves as doubles in --version and /version.

%install
home=%{buildroot}/usr/libexec/mesos-rehearsal
install -d $home/doubles %{buildroot}/usr/libexec/mesos %{buildroot}/var/lib/mesos %{buildroot}/var/log/mesos
install -d %{buildroot}/etc/mesos %{buildroot}/etc/mesos-master %{buildroot}/etc/mesos-slave
install -Dm 0755 %{SOURCE0} %{buildroot}%{_bindir}/mesos-init-wrapper
install -Dm 0755 -t %{buildroot}%{_sbindir} %{SOURCE1} %{SOURCE2}
install -Dm 0644 -t %{buildroot}%{_unitdir} %{SOURCE3} %{SOURCE4}
install -Dm 0644 %{SOURCE5} %{buildroot}/etc/default/mesos
install -Dm 0644 %{SOURCE6} %{buildroot}/etc/default/mesos-master
install -Dm 0644 %{SOURCE7} %{buildroot}/etc/default/mesos-slave
for double in %{SOURCE8} %{SOURCE9}; do tar -xf $double -C $home/doubles; done
ln -s ../mesos-rehearsal/doubles/mesos/executor.py %{buildroot}/usr/libexec/mesos/mesos-executor
# The env of coreutils 8.22, which a node may have, lacks -S.
sed -i '1s|.*|#!/usr/bin/python3 -IS|' $home/doubles/mesos/executor.py
python3 -m compileall -q -s %{buildroot} $home
echo zk://localhost:2181/mesos >%{buildroot}/etc/mesos/zk
echo 1 >%{buildroot}/etc/mesos-master/quorum
echo /var/lib/mesos >%{buildroot}/etc/mesos-master/work_dir

%post
systemctl daemon-reload
systemctl enable mesos-master.service mesos-slave.service

%preun
[ "$1" -gt 0 ] || systemctl disable --now mesos-master.service mesos-slave.service

%postun
systemctl daemon-reload

%files
%config(noreplace) /etc/mesos/zk
%config(noreplace) /etc/mesos-master/quorum
%config(noreplace) /etc/mesos-master/work_dir
%config(noreplace) /etc/default/mesos
%config(noreplace) /etc/default/mesos-master
%config(noreplace) /etc/default/mesos-slave
%dir /etc/mesos
%dir /etc/mesos-master
%dir /etc/mesos-slave
%{_bindir}/mesos-init-wrapper
%{_sbindir}/mesos-master
%{_sbindir}/mesos-slave
%{_unitdir}/mesos-master.service
%{_unitdir}/mesos-slave.service
/usr/libexec/mesos
/usr/libexec/mesos-rehearsal
%dir /var/lib/mesos
%dir /var/log/mesos
