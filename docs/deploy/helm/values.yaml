# docs/kubernetes.md explains these values. Those marked "fixed" cannot change in an upgrade.
# Objects are named after the release, with -ottla appended unless its name contains "ottla".
# Another chart can have this one as a dependency, with `condition: ottla.enabled`.

image:
  # No image is published. Build docs/deploy/Dockerfile and push the result to your own registry.
  repository: ""
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # The names of Secrets with credentials for the registry.
  pullSecrets: []

# The number of nodes that found the metadata quorum and vote in it: 1, 3 or 5. Fixed.
voters: 3

brokers:
  # Change this with `helm upgrade`, which decommissions brokers before their pods go away. `kubectl scale` does not.
  replicas: 3
  # Fixed. An empty className selects the default storage class.
  storage: {size: 100Gi, className: ""}
  resources:
    requests: {cpu: 500m, memory: 1Gi}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  podAnnotations: {}

controllers:
  # Whether the voters form a second StatefulSet, NAME-controller, which serves no clients. Otherwise the first brokers vote. Fixed.
  enabled: false
  # Fixed.
  storage: {size: 10Gi, className: ""}
  resources:
    requests: {cpu: 250m, memory: 512Mi}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  podAnnotations: {}

# Settings for every node, by their Kafka names, such as `log.retention.hours: 24`. If one of them is a password or a key, the chart
# stores the settings in a Secret instead of its ConfigMap. It adds the names of its Services to http.allowed.hosts.
config: {}
# More environment variables for every node, in the format of a container's `env`.
extraEnv: []
# More volumes for every node, in the formats of a pod's `volumes` and a container's `volumeMounts`.
# Use them for a shared file:// store, or for the certificate of a private authority.
extraVolumes: []
extraVolumeMounts: []
# More labels for the pod of every node, such as `azure.workload.identity/use: "true"`.
podLabels: {}

serviceAccount:
  # Whether the chart creates the nodes' service account. Otherwise it must exist.
  create: true
  # The default is the name of the brokers' StatefulSet.
  name: ""
  # These can bind the nodes to a cloud identity. After a change, restart the pods with `kubectl rollout restart`.
  annotations: {}

# The pods of the jobs that check and resize the cluster and create its users, and of `helm test`. Turn off a service mesh's sidecar here.
jobs:
  podLabels: {}
  podAnnotations: {}

maintenance:
  # Whether pods wait instead of starting their nodes, so that you can restore a backup or recover the quorum in them.
  enabled: false
  # The ids of the nodes that start nevertheless.
  except: []

tls:
  # A Secret with the keys tls.crt, tls.key and ca.crt. It turns on TLS for all ports. Whether TLS is on is fixed.
  secretName: ""

auth:
  # A Secret with the keys cluster-secret and admin-password. It turns on SCRAM. Whether SCRAM is on is fixed.
  secretName: ""
  # A Secret in which each key is the name of a user, and its value is the user's password.
  usersSecretName: ""
  # Whether users other than admin may do only what ACLs allow. This applies only if SCRAM is on.
  # With false, the nodes get authorizer.class.name=off, which release 0.1.8 reads as on.
  acls: true

# The company's login; see docs/company-login.md. The Secret of auth.secretName also needs the key oidc-client-secret.
oidc:
  # The URL of the OpenID Connect provider. It turns on OAUTHBEARER beside SCRAM.
  issuer: ""
  clientId: ""
  # The URL at which people open the console, or several with commas between them. Register each as a redirect URI of the client.
  consoleUrl: ""
  # Who may sign in, such as groups=kafka, or "*" for everybody whom the provider knows.
  allow: ""

rack:
  # Whether each pod takes its rack from a label of its Kubernetes node. The chart then creates a ClusterRole that may get nodes.
  enabled: false
  # A pod exits with an error if its Kubernetes node lacks this label.
  label: topology.kubernetes.io/zone
  # An init container fetches the node's labels. Its image must have sh, cat and curl.
  image: curlimages/curl:8.11.1

external:
  # The type of each broker's Service for clients outside Kubernetes: "LoadBalancer", "NodePort" or "none".
  type: none
  # The host that each broker advertises, such as kafka-{id}.example.com. With NodePort, the default is the IP address of its machine.
  host: ""
  # With NodePort, broker N uses this port plus N.
  firstNodePort: 31090
  # The annotations of each Service. Their values may contain {id}.
  annotations: {}
  loadBalancerSourceRanges: []

metrics:
  # Whether metrics can be read without a login although SCRAM is on.
  anonymous: false
  podMonitor:
    # This needs the Prometheus Operator.
    enabled: false
    labels: {}
    # A Secret with the keys username and password, with which Prometheus logs in.
    secretName: ""

# The bytes per second that each broker may copy while the cluster scales down, such as 50MiB. The default is no limit.
decommissionThrottle: ""

# The time that a stopping node has to hand over its leaderships and flush its logs.
terminationGracePeriodSeconds: 120
priorityClassName: ""
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

# The DNS domain of the Kubernetes cluster. Fixed.
clusterDomain: cluster.local
