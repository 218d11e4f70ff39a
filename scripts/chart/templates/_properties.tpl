{{/* The configuration files. They don't depend on the number of nodes, so growing restarts none. */}}

{{- define "helix.protocol" -}}
{{ if .Values.logins.secret }}SASL_SSL{{ else if .Values.tls.secret }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{/* A node's volumes, each mounted at /NAME. Values reused from an earlier chart lack the number. */}}
{{- define "helix.dataVolumes" -}}
data{{ range untilStep 1 (.Values.storage.volumes | default 1 | int) 1 }} data{{ add1 . }}{{ end }}
{{- end }}

{{- define "helix.chartProperties" -}}
{{- $name := include "helix.name" . }}
{{- $service := include "helix.service" . }}
{{- $protocol := include "helix.protocol" . -}}
listeners: INTERNAL://0.0.0.0:9092{{ if .Values.external.enabled }},EXTERNAL://0.0.0.0:9094{{ end }}
listener.security.protocol.map: INTERNAL:{{ $protocol }},EXTERNAL:{{ $protocol }}
peer-listen: 0.0.0.0:19092
helix.console.hosts: {{ $name }},{{ $name }}.{{ .Release.Namespace }},{{ $service }},{{ $service }}.cluster.local
{{- if .Values.tls.secret }}
ssl.keystore.location: /etc/helix/tls
helix.http.ssl.keystore.location: /etc/helix/tls
{{- end }}
{{- if and .Values.external.enabled .Values.external.tlsSecret }}
listener.name.external.ssl.keystore.location: /etc/helix/external
{{- end }}
{{- if and .Values.tls.secret .Values.tls.alsoPlaintext }}
listener.name.internal.helix.also.accept: PLAINTEXT
{{- if and .Values.external.enabled .Values.external.open }}
listener.name.external.helix.also.accept: PLAINTEXT
{{- end }}
{{- end }}
{{- /* The chart never names `plain` by itself, so nodes refuse to start if these values are forgotten. */}}
{{- if .Values.tls.peerSecret }}
helix.peer.security: {{ .Values.tls.peerSecurity }}
helix.peer.ssl.keystore.location: /etc/helix/peer
helix.peer.ssl.truststore.location: /etc/helix/peer
{{- end }}
{{- if .Values.logins.secret }}
sasl.enabled.mechanisms: SCRAM-SHA-512
helix.users.file: /etc/helix/logins/users
{{- if .Values.logins.acls }}
authorizer.class.name: StandardAuthorizer
super.users: User:{{ .Values.logins.admin }}
{{- end }}
{{- end }}
{{- with include "helix.dataVolumes" $ | splitList " " | rest }}
log.dirs: /data,/{{ join ",/" . }}
{{- end }}
{{- if .Values.registry.enabled }}
helix.registry.listen: 0.0.0.0:8081
{{- end }}
{{- with .Values.remoteStore.url }}
helix.remote.store: {{ quote . }}
{{- end }}
{{- end }}

{{- define "helix.ofPods" -}}
^(advertise|advertised.listeners|(broker|node).id|controller\..*|data.dir|(http.)?listen|log.dirs?|peer.advertise|peers)$
{{- end }}

{{- define "helix.serverProperties" -}}
{{- $all := fromYaml (include "helix.chartProperties" .) }}
{{- $separators := dict "super.users" ";" "sasl.enabled.mechanisms" "," "helix.console.hosts" "," }}
{{- range $name, $value := .Values.config }}
  {{- if and (hasKey $all $name) (hasKey $separators $name) }}
    {{- $value = print (get $all $name) (get $separators $name) $value }}
  {{- else if or (hasKey $all $name) (regexMatch (include "helix.ofPods" $) $name) }}
    {{- fail (printf "The chart sets %s itself: remove it from config." $name) }}
  {{- end }}
  {{- if kindIs "float64" $value }}
    {{- if ge $value 9007199254740992.0 }}
      {{- fail (printf "Helm would round the value of %s: put it in quotes." $name) }}
    {{- end }}
  {{- end }}
  {{- /* Helm would print large numbers with an exponent. */}}
  {{- $_ := set $all $name (kindIs "string" $value | ternary $value (toJson $value)) }}
{{- end }}
{{- /* A node that has enforced ACLs starts without them only with this empty line. */}}
{{- if eq (toString .Values.logins.acls) "false" }}{{ $_ := merge $all (dict "authorizer.class.name" "") }}{{ end }}
{{- range $name, $value := $all }}
{{ $name }}={{ $value | replace `\` `\\` | replace "\n" `\n` | replace "\r" `\r` }}
{{- end }}
{{- end }}

{{- define "helix.clientProperties" -}}
security.protocol={{ include "helix.protocol" . }}
{{- if .Values.tls.secret }}
ssl.truststore.location=/etc/helix/tls/ca.crt
{{- end }}
{{- if .Values.logins.secret }}
sasl.mechanism=SCRAM-SHA-512
sasl.username={{ .Values.logins.admin }}
{{- end }}
{{- end }}

{{/* One spelling for a setting, its property and its variables. */}}
{{- define "helix.canonical" -}}
{{ regexReplaceAll `^(helix|kafka\.cfg|kafka)\.` (lower . | replace "_" "." | replace "-" ".") "" }}
{{- end }}

{{/* The names that have a value in `properties` or `env`, separated by spaces. */}}
{{- define "helix.given" -}}
{{ range regexFindAll `(?m)^[\w.-]+= *\S` .properties -1 }}{{ splitList "=" . | first }} {{ end }}
{{- range .env }}{{ if or .valueFrom (trim (.value | default "")) }}{{ .name }} {{ end }}{{ end }}
{{- end }}

{{/* Those names, for the values of this revision. */}}
{{- define "helix.newSettings" -}}
{{ include "helix.given" (dict "properties" (include "helix.serverProperties" .) "env" .Values.extraEnv) }}
{{- if .Values.racksFromZones }}HELIX_RACK {{ end }}
{{- if include "helix.keepsId" . }}HELIX_CLUSTER_ID {{ end }}
{{- if .Values.backup.url }}backup.url{{ end }}
{{- end }}

{{/* Those with which the volumes were last used. */}}
{{- define "helix.oldSettings" -}}
{{- $name := include "helix.name" . }}
{{- $namespace := .Release.Namespace }}
{{- with lookup "apps/v1" "StatefulSet" $namespace $name }}
  {{- $properties := dig "metadata" "annotations" "server.properties" "" .spec.template }}
  {{- include "helix.given" (dict "properties" $properties "env" (first .spec.template.spec.containers).env) }}
  {{- if lookup "apps/v1" "Deployment" $namespace (print $name "-backup") }}backup.url{{ end }}
{{- else }}
  {{- if lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-0" $name) }}
    {{- lookup "v1" "ConfigMap" $namespace $name | dig "data" "settings" "" }}
  {{- end }}
{{- end }}
{{- end }}
