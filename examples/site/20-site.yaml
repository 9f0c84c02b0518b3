# Joins the cells behind one router, and admits two namespaces as tenants.
apiVersion: dragnet.dev/v1alpha1
kind: Site
metadata:
  name: main
  namespace: dragnet-site
spec:
  storage: # records which cell has which tenant
    url: s3://quickstart/site
    endpoint: http://object-storage.dragnet-quickstart.svc:7070
    region: us-east-1
    allowHttp: true
    credentialsSecret: {name: object-storage}
  cells:
    - name: a
    - name: b
  web: {} # serves the web UI and the HTTP API
  tenants:
    - namespace: red
      allowedPrefixes: [s3://quickstart/samples]
    - namespace: blue # need not exist yet
      allowedPrefixes: [s3://quickstart/known]
      pin: b
