# Every value of the chart, with its default. `helm install fanfare fanfare-chart-VERSION.tgz` starts three nodes, closed:
# clients need a token.

# Name of the cluster: it can never be changed.
cluster: kubernetes
# Nodes: 1, 3 or more. More may be added at any time. To go from 4 to 3, remove the last one from the cluster first:
# `fanfare cluster remove fanfare-3`.
nodes: 3
# Into how many parts the topics are divided, which can never be changed either: 16 suit a small cluster, 64 one that will
# have dozens of nodes.
shards: 16

image:
  repository: fanfare
  # The version of the chart, if it is empty.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of secrets: [registry]
  pullSecrets: []

# A secret with `secret`, which signs tokens, and `ops-token`, for the operator's endpoint: 32 bytes or more each. If it is
# empty, the chart makes one of random ones and keeps it. Name your own wherever something renders the chart without asking
# the cluster, as Argo CD does: it would make new ones each time. Nodes follow changes of `secret`, which may have several
# lines, so it can be rotated without a restart (docs/deploy.md).
secret: ""

tls:
  # A secret with the files of `fanfare cluster cert`: nodes prove who they are, and all ports speak TLS. Without it
  # they speak cleartext, and only the network policy keeps others from joining. With NAMESPACE put in:
  #   fanfare cluster cert --cluster kubernetes fanfare-0 fanfare-1 fanfare-2 --dir certs \
  #     --host '*.fanfare-nodes.NAMESPACE.svc,fanfare,fanfare.NAMESPACE.svc'
  #   mv certs/ca.key .      # it makes nodes: keep it elsewhere
  #   kubectl create secret generic fanfare-tls --from-file certs
  nodes: ""
  # True if that secret has `tls.crt`, `tls.key` and `ca.crt` instead, as cert-manager writes them. All nodes then share
  # one certificate, with the usages `server auth` and `client auth`, and these names (CLUSTER is `cluster`):
  #   CLUSTER.fanfare.internal, *.CLUSTER.fanfare.internal, *.fanfare-nodes.NAMESPACE.svc, fanfare, fanfare.NAMESPACE.svc
  certManager: false
  # A secret of the type `kubernetes.io/tls`, such as cert-manager makes, with a certificate that browsers trust: for the
  # edge. Without it the edge shows that of `nodes`. Leave both out if an ingress terminates TLS.
  edge: ""

# Keys of docs/configuration.md, the same on all nodes; lists are separated by commas. They win over what the chart sets.
settings: {}
  # edge.allowed_origins: https://app.example
  # auth.user.subscribe: "user.{sub}.>"

# Listen on `[::]` instead of `0.0.0.0`, for pods with IPv6 addresses.
ipv6: false

# The memory budgets of a node follow its limit: `history.budget` is a quarter of it, and at most 1 GiB.
resources:
  requests: {cpu: "1", memory: 2Gi}
  limits: {memory: 2Gi}

# Kubernetes rejects an upgrade that changes these. To grow the volumes, raise the size in each claim (`data-fanfare-0`
# and so on), run `kubectl delete statefulset fanfare --cascade=orphan`, and upgrade with the new size.
storage:
  size: 20Gi
  # The cluster's default, if it is empty. A real disk: an ack waits for two of three.
  class: ""

# Time over which a node that stops closes its sessions, in seconds.
grace: 10

# The service for clients and backends.
service:
  type: ClusterIP
  annotations: {}

# Two nodes on one machine are lost together, so a pod stays pending until the nodes have three machines. Zones are used
# evenly where possible. Set `ScheduleAnyway` if there are fewer machines, as in kind and minikube.
spread: DoNotSchedule

# Only nodes may reach the port of nodes. It needs a network that enforces policies.
networkPolicy: true

# Whatever else a pod's `spec` should have, such as {nodeSelector: {disk: ssd}, priorityClassName: high}. Lists are added
# to the chart's, and a spread constraint replaces the chart's one with the same `topologyKey`. `securityContext` is
# merged key by key; `securityContext: {}` leaves the user and the group to the cluster, as OpenShift needs.
pod: {}

# More for the nodes' container. For a token issuer with a private authority, for example:
#   extraVolumes: [{name: issuer-ca, configMap: {name: issuer-ca}}]
#   extraVolumeMounts: [{name: issuer-ca, mountPath: /etc/issuer, readOnly: true}]
#   extraEnv: [{name: SSL_CERT_FILE, value: /etc/issuer/ca.crt}]
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
