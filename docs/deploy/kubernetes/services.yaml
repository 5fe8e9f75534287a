# Gives each master a stable DNS name, such as quorate-0.quorate.NAMESPACE.svc.
apiVersion: v1
kind: Service
metadata:
  name: quorate
spec:
  clusterIP: None
  # Masters must reach each other before they are ready, and must reach a terminating master to remove it.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: quorate
  ports:
    - { name: client, port: 7701, targetPort: client }
    - { name: peer, port: 7702, targetPort: peer }
    - { name: probes, port: 7703, targetPort: probes }
---
# A single client address that routes to the ready masters.
apiVersion: v1
kind: Service
metadata:
  name: quorate-client
spec:
  selector:
    app.kubernetes.io/name: quorate
  ports:
    - { name: client, port: 7701, targetPort: client }
