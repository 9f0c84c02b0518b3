# The tenant's namespace, and the rights of its administrator, the Kubernetes user `ada`.
apiVersion: v1
kind: Namespace
metadata:
  name: red
---
# Makes ada an administrator of the tenant `red` only.
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: administrators
  namespace: red
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: admin}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: User, name: ada}
---
# Lets ada request a certificate. The chart's value `rbac.loginSubjects` does the same.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: dragnet-login-red
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: dragnet-operator-login}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: User, name: ada}
---
# Lets ada's `kubectl dragnet` forward a port to the router.
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: connect-red
  namespace: dragnet-site
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: dragnet-operator-site-connect}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: User, name: ada}
