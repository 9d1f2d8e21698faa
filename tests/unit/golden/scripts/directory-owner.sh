set -e
mkdir -p /var/lib/zookeeper
chown zookeeper:root /var/lib/zookeeper
chmod 00755 /var/lib/zookeeper
