# Values for the operator's chart. They deny all traffic of Dragnet's pods that is not needed or listed here.
networkPolicy:
  operandNamespaces: [hunting]
  objectStorage:
    ports: [443] # also covers the identity provider and the receiver of alerts
  metricsFrom:
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
