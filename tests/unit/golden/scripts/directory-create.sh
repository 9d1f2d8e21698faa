set -e
# the change:
mkdir -p /var/lib/zookeeper
# the change:
chown zookeeper:hadoop /var/lib/zookeeper
# the change:
chmod 00750 /var/lib/zookeeper
