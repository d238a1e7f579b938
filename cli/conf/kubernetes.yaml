# A cluster of three nodes. Push the image (see Containerfile) to a registry, and write its name below. Then:
#   kubectl create secret generic denamo --from-file=cluster.secret
#   kubectl apply -f cli/conf/kubernetes.yaml
apiVersion: v1
kind: Service
metadata: { name: denamo }
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes must find each other before they are ready
  selector: { app: denamo }
  ports: [{ name: native, port: 3001 }, { name: redis, port: 6379 }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: denamo }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: denamo } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: denamo }
spec:
  serviceName: denamo
  replicas: 3
  podManagementPolicy: Parallel # start all nodes at once: a node is not ready before it reaches others
  selector: { matchLabels: { app: denamo } }
  template:
    metadata: { labels: { app: denamo } }
    spec:
      enableServiceLinks: false # the variables for the service denamo-redis would look like settings
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000 # the user of the image
        runAsGroup: 1000
        fsGroup: 1000 # this user may write to the volume
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: denamo } }
      containers:
        - name: denamo
          image: denamo
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
            readOnlyRootFilesystem: true
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: DENAMO_SECRET
              valueFrom: { secretKeyRef: { name: denamo, key: cluster.secret } }
            - { name: DENAMO_ADVERTISE, value: "$(POD).denamo:3001" }
            - name: DENAMO_SEEDS
              value: "denamo-0.denamo:3001,denamo-1.denamo:3001,denamo-2.denamo:3001"
            - { name: DENAMO_HTTP_PORT, value: "9001" }
            - { name: DENAMO_HTTP_HOST, value: 0.0.0.0 }
            - { name: DENAMO_RESP_PORT, value: "6379" }
            - { name: DENAMO_RESP_HOST, value: 0.0.0.0 }
            # The passwords and values of Redis clients cross the pods' network unencrypted.
            # See cli/docs/operate/containers.md.
            - { name: DENAMO_RESP_PLAINTEXT, value: "true" }
            - { name: DENAMO_MEMORY, value: "1024" }
          resources: { requests: { memory: 1280Mi }, limits: { memory: 1280Mi } }
          # With the default period of 10 s, a frozen pod would get new connections for half a minute.
          readinessProbe: { httpGet: { path: /readyz, port: 9001 }, periodSeconds: 3, timeoutSeconds: 3 }
          livenessProbe: { httpGet: { path: /healthz, port: 9001 }, timeoutSeconds: 10 }
          volumeMounts: [{ name: data, mountPath: /var/lib/denamo }, { name: tmp, mountPath: /tmp }]
      volumes: [{ name: tmp, emptyDir: {} }] # the program caches its compiled code there
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 10Gi } }
---
# One address for Redis programs. It leads only to the nodes that are ready.
apiVersion: v1
kind: Service
metadata: { name: denamo-redis }
spec:
  selector: { app: denamo }
  ports: [{ name: redis, port: 6379 }]
