# A ring of three without Helm, kept as it is for the rings that it has made: README.md.
apiVersion: v1
kind: ConfigMap
metadata:
  name: anel
data:
  anel.toml: |
    cluster_name = "anel"
    seeds = ["anel-0.anel-nodes:7000", "anel-1.anel-nodes:7000", "anel-2.anel-nodes:7000"]
    passwords = "required"
    encryption_keys = "secrets.keys"
    [tls]
    certificate = "certs/node.crt"
    key = "certs/node.key"
    ca = "certs/ca.crt"
    clients = "required"
---
# How nodes find each other, also those that are not ready yet.
apiVersion: v1
kind: Service
metadata:
  name: anel-nodes
  labels: {app: anel}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: anel}
  ports:
    - {name: internode, port: 7000}
    - {name: http, port: 8500}
---
# What clients connect to: any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: anel
  labels: {app: anel}
spec:
  selector: {app: anel}
  ports:
    - {name: resp, port: 6379}
    - {name: cql, port: 9042}
    - {name: aws, port: 4566}
    - {name: kafka, port: 9092}
    - {name: http, port: 8500}
---
# Draining machines takes one node at a time: two of three copies go on.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: anel
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: anel}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: anel
spec:
  serviceName: anel-nodes
  replicas: 3
  # After an outage all start at once. Updates go on one by one, each once the last is ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: anel}
  template:
    metadata:
      labels: {app: anel}
    spec:
      # Nothing under way is cut off: a node drains for 3 s, then closes its store.
      terminationGracePeriodSeconds: 120
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: anel}
      containers:
        - name: anel
          image: anel:latest
          command: [sh, -c]
          args:
            - |
              # One pod begins the ring, while the ConfigMap anel-founder names it.
              [ "$POD_NAME" != "$FOUNDER" ] || export ANEL_SEEDS=
              exec anel node --config /etc/anel/anel.toml
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: FOUNDER
              valueFrom: {configMapKeyRef: {name: anel-founder, key: pod, optional: true}}
            # Drivers are told these addresses; a pod that comes back tells its new one.
            - {name: ANEL_LISTEN_RESP, value: "$(POD_IP):6379"}
            - {name: ANEL_LISTEN_CQL, value: "$(POD_IP):9042"}
            - {name: ANEL_LISTEN_AWS, value: "$(POD_IP):4566"}
            - {name: ANEL_LISTEN_KAFKA, value: "$(POD_IP):9092"}
            - {name: ANEL_LISTEN_HTTP, value: "$(POD_IP):8500"}
            - {name: ANEL_LISTEN_INTERNODE, value: "$(POD_IP):7000"}
            # These clients verify the certificate against the name that they are sent to.
            - {name: ANEL_ADVERTISE_RESP, value: "$(POD_NAME).anel-nodes.$(POD_NAMESPACE).svc:6379"}
            - {name: ANEL_ADVERTISE_KAFKA, value: "$(POD_NAME).anel-nodes.$(POD_NAMESPACE).svc:9092"}
          ports:
            - {name: resp, containerPort: 6379}
            - {name: cql, containerPort: 9042}
            - {name: aws, containerPort: 4566}
            - {name: kafka, containerPort: 9092}
            - {name: http, containerPort: 8500}
            - {name: internode, containerPort: 7000}
          # Joining a ring, or opening a large store, may take long.
          startupProbe:
            httpGet: {path: /livez, port: http, scheme: HTTPS}
            periodSeconds: 5
            failureThreshold: 720
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: "/readyz?quorum", port: http, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            # Meanwhile the services stop sending clients here.
            preStop: {exec: {command: [sleep, "5"]}}
          resources:
            requests: {cpu: 500m, memory: 512Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/anel}
            - {name: settings, mountPath: /etc/anel}
      volumes:
        - name: settings
          projected:
            defaultMode: 0440
            sources:
              - configMap: {name: anel}
              - secret:
                  name: anel-certificates
                  items:
                    - {key: node.crt, path: certs/node.crt}
                    - {key: node.key, path: certs/node.key}
                    - {key: ca.crt, path: certs/ca.crt}
              - secret: {name: anel-keys}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
