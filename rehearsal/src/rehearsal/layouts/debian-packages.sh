# Write the packages that the layout `debian` takes from Debian to the working directory.
# shellcheck shell=sh

# Debian's ZooKeeper requires a Java with a desktop, which is 80 packages, only for its inspector.
mkdir -p /tmp/jre/DEBIAN
cat >/tmp/jre/DEBIAN/control <<END
Package: lab-headless-jre
Version: 1
Architecture: all
Maintainer: runbook lab
Provides: default-jre
Description: Satisfies a dependency on default-jre with the headless runtime
END
dpkg-deb --build /tmp/jre .
dpkg -i lab-headless-jre_*.deb

apt-get update -q
apt-get install -qy --download-only -o "Dir::Cache::Archives=$PWD" docker.io zookeeperd
rm -rf partial lock
