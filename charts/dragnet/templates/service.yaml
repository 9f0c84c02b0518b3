apiVersion: v1
kind: Service
metadata:
  name: {{ include "dragnet.fullname" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "dragnet.metadata" (list . dict dict) | nindent 2 }}
spec:
  selector:
    {{- include "dragnet.selectorLabels" . | nindent 4 }}
  ports:
    {{- if .Values.webhook.enabled }}
    - name: webhook
      port: 443
      targetPort: webhook
      appProtocol: tcp
    {{- end }}
    - name: http
      port: 8080
      targetPort: http
      # Istio would infer plaintext from the name, but metrics may use TLS.
      appProtocol: tcp
