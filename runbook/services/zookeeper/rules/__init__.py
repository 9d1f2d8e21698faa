"""Why a ZooKeeper does not start or serve (2016 guide, 1.3), and what will keep it from serving. Begin with `daemon`.

The 2016 guide advises never to kill ZooKeeper, and otherwise to correct `myid` according to the log. That is doubtful:
`zkServer.sh stop` is itself a `kill -9`, and a wrong myid is only one of the causes.

Sources: zkServer.sh of 3.4.6; FileTxnLog, FileSnap and QuorumPeerConfig of 3.4.6 and 3.8.0; the logs of 3.8.0 when some
of these failures were provoked (tests/payloads/zookeeper-3.8).
"""
