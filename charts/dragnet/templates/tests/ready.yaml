# `helm test`: checks the operator's readiness through its Service, and prints the response.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "dragnet.fullname" . }}-test
  namespace: {{ .Release.Namespace }}
  labels:
    app.kubernetes.io/name: {{ include "dragnet.name" . }}
    app.kubernetes.io/instance: {{ .Release.Name }}
    app.kubernetes.io/component: test
    app.kubernetes.io/part-of: dragnet
    {{- with omit .Values.commonLabels "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/component" "app.kubernetes.io/part-of" }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    kubectl.kubernetes.io/default-container: probe
    # A mesh's proxy lets the pod end only if it is a native sidecar.
    sidecar.istio.io/nativeSidecar: "true"
    config.alpha.linkerd.io/proxy-enable-native-sidecar: "true"
    config.beta.linkerd.io/proxy-enable-native-sidecar: "true"
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    {{- include "dragnet.podSecurityContext" . | nindent 4 }}
  containers:
    - name: probe
      image: {{ include "dragnet.image" . | quote }}
      {{- with .Values.image.pullPolicy }}
      imagePullPolicy: {{ . }}
      {{- end }}
      command: [/operator, probe, --wait, "60", "http://{{ include "dragnet.fullname" . }}.{{ .Release.Namespace }}.svc:8080/readyz"]
      resources:
        {{- toYaml .Values.resources | nindent 8 }}
      securityContext:
        {{- toYaml .Values.securityContext | nindent 8 }}
  {{- with .Values.nodeSelector }}
  nodeSelector:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with (include "dragnet.affinity" . | fromYaml).nodeAffinity }}
  affinity:
    nodeAffinity:
      {{- toYaml . | nindent 6 }}
  {{- end }}
  {{- with .Values.tolerations }}
  tolerations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
