# Gives each master its name: quorate-0.quorate.NAMESPACE.svc.
apiVersion: v1
kind: Service
metadata:
  name: quorate
spec:
  clusterIP: None
  # Masters must find each other to become ready, and must reach a terminating one to remove it.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: quorate
  ports:
    - { name: client, port: 7701, targetPort: client }
    - { name: peer, port: 7702, targetPort: peer }
    - { name: probes, port: 7703, targetPort: probes }
---
# One address for clients, which leads to the masters that are ready.
apiVersion: v1
kind: Service
metadata:
  name: quorate-client
spec:
  selector:
    app.kubernetes.io/name: quorate
  ports:
    - { name: client, port: 7701, targetPort: client }
