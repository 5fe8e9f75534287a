# The masters. docs/operations/kubernetes.md says how to make the image and the Secret `quorate-tls`.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
spec:
  # The leader adds and removes members when this number changes.
  replicas: 3
  serviceName: quorate
  # No master is ready alone. With the default, the second pod would wait for the first for ever.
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
      # The Services would become variables that begin with QUORATE_, as settings do.
      enableServiceLinks: false
      # After scaling down, a master waits up to 20 s for its removal before it ends.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        # Otherwise each start would open the master's private files to the group.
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
          # Not every cluster has zones.
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: quorate
      containers:
        - name: master
          # No image is published: name your own.
          image: registry.example/quorate:0.5.0
          args:
            - server
            - --kubernetes-pod=$(POD)
            # With the namespace, because clients in other namespaces are told these addresses too.
            - --kubernetes-addresses=quorate-{}.quorate.$(NAMESPACE).svc:7702/quorate-{}.quorate.$(NAMESPACE).svc:7701
            # The number of replicas at the first start. It stays when the set is scaled.
            - --kubernetes-founders=3
            # Not the mount point itself: a removed master that returns renames its old directory.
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
          # Ten minutes to be added by the leader, and to read a large state. Whether it can serve is left to the next probe.
          startupProbe:
            httpGet: { path: /version, port: probes }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          # It needs no majority: a restart would not bring one back.
          livenessProbe:
            httpGet: { path: /livez, port: probes }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          # The master votes and is up to date, so an update or an eviction may take the next one.
          readinessProbe:
            httpGet: { path: /readyz, port: probes }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          # No limits: a throttled leader misses heartbeats, and all masters would reach a limit of memory together.
          resources:
            requests: { cpu: 500m, memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - { name: data, mountPath: /var/lib/quorate }
            # Without subPath, so that renewed certificates reach a running pod.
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
