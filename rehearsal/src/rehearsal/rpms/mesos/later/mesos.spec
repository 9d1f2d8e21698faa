Name:      mesos
Version:   1.11.0
Release:   1.el7
Summary:   Cluster resource manager (a rehearsal double)
License:   MIT
Requires:  /usr/bin/python3
Source0:   ../mesos-init-wrapper
Source1:   ../mesos-master
Source2:   ../mesos-slave
Source3:   ../mesos-master.service
Source4:   ../mesos-slave.service
Source5:   ../mesos.default
Source6:   ../mesos-master.default
Source7:   ../mesos-slave.default
Source8:   common.tar
Source9:   mesos.tar

%description
Replaces Apache's package of Mesos 1.11.0 (support/packaging) in rehearsals. As there, the unit mesos-slave runs
mesos-agent with /etc/mesos-agent and /etc/default/mesos-agent, which the package does not contain; its files named
mesos-slave in /etc are not read; and the installation enables no unit.

%install
home=%{buildroot}/usr/libexec/mesos-rehearsal
install -d $home/doubles %{buildroot}/usr/libexec/mesos %{buildroot}/var/lib/mesos %{buildroot}/var/log/mesos
install -d %{buildroot}/etc/mesos %{buildroot}/etc/mesos-master %{buildroot}/etc/mesos-slave
install -Dm 0755 %{SOURCE0} %{buildroot}%{_bindir}/mesos-init-wrapper
install -Dm 0755 %{SOURCE1} %{buildroot}%{_sbindir}/mesos-master
install -Dm 0755 %{SOURCE2} %{buildroot}%{_sbindir}/mesos-agent
ln -s mesos-agent %{buildroot}%{_sbindir}/mesos-slave
install -Dm 0644 -t %{buildroot}%{_unitdir} %{SOURCE3} %{SOURCE4}
install -Dm 0644 %{SOURCE5} %{buildroot}/etc/default/mesos
install -Dm 0644 %{SOURCE6} %{buildroot}/etc/default/mesos-master
install -Dm 0644 %{SOURCE7} %{buildroot}/etc/default/mesos-slave
sed -i s/slave/agent/g %{buildroot}%{_bindir}/mesos-init-wrapper %{buildroot}%{_unitdir}/mesos-slave.service
sed -i s/8192/16384/ %{buildroot}/etc/default/mesos
sed -i 's/0\.28\.0/%{version}/; s/^import sys$/import os, sys; os.environ["REHEARSAL_RELEASES"] = "later"/' \
    %{buildroot}%{_sbindir}/mesos-master %{buildroot}%{_sbindir}/mesos-agent
for double in %{SOURCE8} %{SOURCE9}; do tar -xf $double -C $home/doubles; done
ln -s ../mesos-rehearsal/doubles/mesos/executor.py %{buildroot}/usr/libexec/mesos/mesos-executor
python3 -m compileall -q -s %{buildroot} $home
echo zk://localhost:2181/mesos >%{buildroot}/etc/mesos/zk
echo 1 >%{buildroot}/etc/mesos-master/quorum
echo /var/lib/mesos >%{buildroot}/etc/mesos-master/work_dir
echo /var/lib/mesos >%{buildroot}/etc/mesos-slave/work_dir

%post
systemctl daemon-reload

%postun
systemctl daemon-reload

%files
%config(noreplace) /etc/mesos
%config(noreplace) /etc/mesos-master
%config(noreplace) /etc/mesos-slave
%config(noreplace) /etc/default/mesos*
%{_bindir}/mesos-init-wrapper
%{_sbindir}/mesos-*
%{_unitdir}/mesos-*.service
/usr/libexec/mesos
/usr/libexec/mesos-rehearsal
%dir /var/lib/mesos
%dir /var/log/mesos
