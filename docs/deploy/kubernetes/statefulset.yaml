# Runs the masters. To build the image and create the `quorate-tls` Secret, see docs/operations/kubernetes.md.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
spec:
  # The leader adds and removes members when this number changes.
  replicas: 3
  serviceName: quorate
  # A master cannot become ready without its peers, so the default OrderedReady policy would deadlock.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate
  template:
    metadata:
      labels:
        app.kubernetes.io/name: quorate
    spec:
      serviceAccountName: quorate
      # Service links would create QUORATE_* environment variables, which Quorate reads as settings.
      enableServiceLinks: false
      # During a scale-down, a master waits up to 20 s to be removed from the cluster before it exits.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        # The default policy would make the master's private files group-accessible at every startup.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          # Two masters on one node would fail together.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: quorate
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          # Not every Kubernetes cluster has zones.
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: quorate
      containers:
        - name: master
          # There is no public image. Replace this name with the image that you built.
          image: registry.example/quorate:0.5.0
          args:
            - server
            - --kubernetes-pod=$(POD)
            # Include the namespace, because clients in other namespaces also use these addresses.
            - --kubernetes-addresses=quorate-{}.quorate.$(NAMESPACE).svc:7702/quorate-{}.quorate.$(NAMESPACE).svc:7701
            # The replica count at bootstrap. Do not change it when you scale the StatefulSet.
            - --kubernetes-founders=3
            # Use a subdirectory of the volume, so that a rejoining master can rename its old data directory.
            - --data-dir=/var/lib/quorate/data
            - --listen-client=0.0.0.0:7701
            - --listen-peer=0.0.0.0:7702
            - --listen-probes=0.0.0.0:7703
            - --tls-ca=/etc/quorate/tls/ca.pem
            - --tls-cert=/etc/quorate/tls/master.pem
            - --tls-key=/etc/quorate/tls/master-key.pem
          env:
            - name: POD
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
          ports:
            - { name: client, containerPort: 7701 }
            - { name: peer, containerPort: 7702 }
            - { name: probes, containerPort: 7703 }
          # Allow ten minutes to join the cluster and load a large state. This probe checks only that the
          # process responds.
          startupProbe:
            httpGet: { path: /version, port: probes }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          # Liveness does not depend on quorum, because a restart would not restore the quorum.
          livenessProbe:
            httpGet: { path: /livez, port: probes }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          # A ready master is an up-to-date voter, so a rolling update or eviction can proceed to the next
          # pod.
          readinessProbe:
            httpGet: { path: /readyz, port: probes }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          # Set no limits: a CPU-throttled leader misses heartbeats, and all masters would reach a memory
          # limit at the same time.
          resources:
            requests: { cpu: 500m, memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - { name: data, mountPath: /var/lib/quorate }
            # Avoid subPath, which would hide renewed certificates from a running pod.
            - { name: tls, mountPath: /etc/quorate/tls, readOnly: true }
      volumes:
        - name: tls
          secret:
            secretName: quorate-tls
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
