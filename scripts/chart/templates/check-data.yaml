{{- /* Refuses to drop a value that protects data. Helm forgets all values that an upgrade doesn't repeat. */}}
{{- $name := include "helix.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $prefix := include "helix.prefix" . }}
{{- $protective := join "|" (list
  `retention|expiration|^log\.(cleanup|cleaner|roll|message\.timestamp)\.|^compaction\.|^transactional\.ids\.max`
  `durability|^log\.flush\.|^wal\.(background\.sync|scrub|throttle)\.|^disk\.reserve|^levels\.raise`
  `insync|min\.isr|replication\.factor|^(broker\.)?rack$|^heal\.|^join$|^cluster\.id$`
  `^delete\.topic|^auto\.create|delivery\.count|deadletter|^remote\.(store|sweep)|^aws\.endpoint|^backup\.url$`) }}

{{- $lost := list }}
{{- $new := include "helix.newSettings" . | splitList " " }}
{{- /* Another spelling is no replacement: the dropped one may have overridden it. */}}
{{- range include "helix.oldSettings" . | splitList " " }}
  {{- if and (regexMatch $protective (include "helix.canonical" .)) (not (has . $new)) }}
    {{- $lost = append $lost (get (dict "HELIX_RACK" "its racks" "HELIX_CLUSTER_ID" "keepClusterId" "helix.remote.store" "remoteStore.url") . | default .) }}
  {{- end }}
{{- end }}

{{- if not (lookup "apps/v1" "StatefulSet" $namespace $name) }}
  {{- range (lookup "v1" "ConfigMap" $namespace "").items }}
    {{- $old := .metadata.name }}
    {{- $isOfRelease := eq (dig "annotations" "meta.helm.sh/release-name" "" .metadata) $.Release.Name }}
    {{- /* The prefix tells aliases apart. Earlier charts wrote none. */}}
    {{- if and $isOfRelease (ne $old $name) (dig "data" "peers" "" .) (eq (dig "data" "prefix" $prefix .) $prefix) }}
      {{- if lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-0" $old) }}
        {{- $lost = append $lost (printf "its volumes (they need %sfullnameOverride=%s)" $prefix $old) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* The code fits only this revision and these losses, so it is harmless in a file or with --reuse-values. */}}
{{- $version := lookup "v1" "ConfigMap" $namespace $name | dig "metadata" "resourceVersion" "" }}
{{- $code := printf "%d-%s" .Release.Revision (print $name $lost $version | sha256sum | trunc 6) }}
{{- if and $lost (ne $code (.Values.acceptDataRisk | default "")) }}
  {{- fail (join "\n" (list
    (printf "The cluster would lose %s. That puts data at risk." (join ", " $lost))
    "To keep the earlier values, add your file of values, or upgrade with --reuse-values."
    (printf "If you want this change, repeat the command with --set %sacceptDataRisk=%s" $prefix $code))) }}
{{- end }}
