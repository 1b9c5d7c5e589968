{{- /* Stops an upgrade that needs a step of the operator, and renders nothing. A tool that only renders the chart has no `lookup`, so the
agent and the server also stop at their start. */}}
{{- $problems := list }}

{{- range $removed := .Files.Get "files/removed-values.yaml" | fromYamlArray }}
{{- $value := $.Values.AsMap }}
{{- range splitList "." $removed.key }}
{{- $value = index ($value | default dict) . }}
{{- end }}
{{- if and (not (kindIs "invalid" $value)) (or (not (hasKey $removed "value")) (eq (toString $removed.value) (toString $value))) }}
{{- $problems = append $problems (printf "the value %s=%v is removed: %s" $removed.key $value $removed.step) }}
{{- end }}
{{- end }}
{{- if $problems }}
{{- $problems = append $problems "if you did not set these values, replace --reuse-values by --reset-then-reuse-values" }}
{{- end }}

{{- $agent := lookup "v1" "ConfigMap" .Release.Namespace "isthmus-agent" }}
{{- $server := lookup "v1" "ConfigMap" .Release.Namespace "isthmus-server" }}
{{- range list $agent $server }}
{{- $version := dig "metadata" "labels" "app.kubernetes.io/version" "" . }}
{{- if regexMatch "^0[.][0-4][.]" $version }}
{{- fail (printf "%s has release %s: upgrade to release 0.5 first, which is the commit 6616b36c" .metadata.name $version) }}
{{- end }}
{{- end }}

{{- /* Only the chart of release 0.5 writes this annotation. */}}
{{- $firstRelease := dig "metadata" "annotations" "isthmus.dev/compatibility-version" "" $agent }}
{{- if and .Values.agent.enabled .Values.agent.write $firstRelease }}
{{- $withVips := list }}
{{- range (lookup "v1" "Service" "" "").items }}
{{- if eq (dig "spec" "loadBalancerClass" "" .) "isthmus.dev/vip" }}
{{- $withVips = append $withVips (printf "%s/%s" .metadata.namespace .metadata.name) }}
{{- end }}
{{- end }}
{{- if $withVips }}
{{- $problems = append $problems (printf "pods use the VIPs of %d Services, such as %s: with release 0.5, set imports.addresses=clusterIP, restart the clients that resolve a name only once, and set imports.keepVips=false; the Service of a deleted import then remains for up to five minutes" (len $withVips) (first $withVips)) }}
{{- end }}
{{- $hasChosen := ne (toString (dig "exports" "byLabel" "" .Values.AsMap)) "" }}
{{- if not (or $hasChosen (contains "export_by_label" (dig "data" "agent.toml" "" $agent))) }}
{{- $problems = append $problems "each namespace with the label isthmus.dev/export=true would begin to export its Services: list them with kubectl get namespaces -l isthmus.dev/export=true, and set exports.byLabel=namespaces or exports.byLabel=off" }}
{{- end }}
{{- end }}

{{- if and .Values.server.enabled $server (not .Values.server.drainsAreLastResort) }}
{{- $config := dig "data" "server.toml" "" $server }}
{{- if or (contains "drains_are_last_resort = false" $config) (and (eq $firstRelease "0.3") (not (contains "drains_are_last_resort" $config))) }}
{{- $problems = append $problems "a drain would stop being a fence by default: add --fence to each isthmus drain that must be a fence, and set server.drainsAreLastResort=true" }}
{{- end }}
{{- end }}

{{- if $problems }}
{{- fail (include "isthmus.withLinks" (list . (printf "nothing was changed; see docs/operations/upgrade.md\n- %s" (join "\n- " $problems)))) }}
{{- end }}
