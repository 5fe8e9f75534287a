# The masters only need permission to read their StatefulSet's replica count.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: quorate
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: quorate
rules:
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [quorate]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: quorate
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: quorate
subjects:
  - kind: ServiceAccount
    name: quorate
