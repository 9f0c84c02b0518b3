{{- if include "dragnet.usesCertManager" . }}
{{- $name := include "dragnet.webhookSecret" . }}
{{- $service := printf "%s.%s.svc" (include "dragnet.fullname" .) .Release.Namespace }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "dragnet.metadata" (list . dict dict) | nindent 2 }}
spec:
  secretName: {{ $name }}
  duration: {{ .Values.webhook.certManager.duration }}
  renewBefore: {{ .Values.webhook.certManager.renewBefore }}
  dnsNames:
    - {{ $service }}
    - {{ $service }}.cluster.local
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  issuerRef:
    {{- with .Values.webhook.certManager.issuerRef }}
    {{- toYaml . | nindent 4 }}
    {{- else }}
    name: {{ $name }}-issuer
    kind: Issuer
    group: cert-manager.io
    {{- end }}
{{- if not .Values.webhook.certManager.issuerRef }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-issuer
  namespace: {{ .Release.Namespace }}
  {{- include "dragnet.metadata" (list . dict dict) | nindent 2 }}
spec:
  selfSigned: {}
{{- end }}
{{- end }}
{{- with .Values.authority.issuerRef }}
---
# A CA issued by cert-manager. Renewals keep its key, so that existing certificates stay valid.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "dragnet.authoritySecret" $ }}-issued
  namespace: {{ $.Release.Namespace }}
  {{- include "dragnet.metadata" (list $ dict dict) | nindent 2 }}
spec:
  secretName: {{ include "dragnet.authoritySecret" $ }}-issued
  isCA: true
  commonName: dragnet authority
  uris: ["spiffe://dragnet"]
  duration: {{ $.Values.authority.duration }}
  usages: [cert sign, digital signature]
  privateKey:
    algorithm: ECDSA
    size: 256
    encoding: PKCS8
    rotationPolicy: Never
  issuerRef:
    {{- toYaml . | nindent 4 }}
{{- end }}
