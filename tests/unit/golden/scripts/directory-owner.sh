set -e
# the change:
mkdir -p /var/lib/zookeeper
# the change:
chown zookeeper:root /var/lib/zookeeper
# the change:
chmod 00755 /var/lib/zookeeper
