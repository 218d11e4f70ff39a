{{- /* Kubernetes would refuse another number of volumes too, but halfway through the upgrade and without advice. */}}
{{- $name := include "helix.name" . }}
{{- $new := include "helix.dataVolumes" . | splitList " " | len }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- $old := len .spec.volumeClaimTemplates }}
  {{- if ne $old $new }}
    {{- fail (join "\n" (list
      (printf "The nodes have %sstorage.volumes=%d. To keep that, add --reuse-values or your file of values." (include "helix.prefix" $) $old)
      (printf "Kubernetes can't change the volumes of a StatefulSet. For %d, follow \"Several disks\" in docs/kubernetes.md." $new))) }}
  {{- end }}
{{- end }}
