# Holds the cluster. Its name is also the name of the tenant.
apiVersion: v1
kind: Namespace
metadata:
  name: hunting
  labels: {pod-security.kubernetes.io/enforce: restricted}
