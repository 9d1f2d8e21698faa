apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {x509: {clientCAFile: certificate.pem}}
clusterDomain: cluster.local
resolvConf: ""
failSwapOn: false
failCgroupV1: false
featureGates:
  KubeletCrashLoopBackOffMax: true
crashLoopBackOff: {maxContainerRestartPeriod: 10s}
# The disk is the machine's, and a removed image cannot be pulled again.
imageGCHighThresholdPercent: 100
evictionHard: {nodefs.available: 0%, nodefs.inodesFree: 0%, imagefs.available: 0%}
runtimeRequestTimeout: 10m
