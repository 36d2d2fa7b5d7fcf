#!/usr/bin/env bash
# Renders the chart with its optional values. This needs Helm, but neither root nor a cluster.
set -euo pipefail

# COUNT TEXT [HELM_OPTION...]: fails unless that many rendered lines contain the text
renders() {
  local manifests
  manifests=$(helm template talus conf/kubernetes "${@:3}")
  [[ $(grep -cF -- "$2" <<<"$manifests") == "$1" ]] || { echo "expected $1 of '$2' in: $manifests" >&2 && exit 1; }
}

renders 1 'TALUS_ADMIN__TRUST_LOCAL, value: "false"'
renders 2 'name: talus-admin'
for own in adminTokenSecret=own 'settings.admin\.token=own' 'env[0].name=TALUS_ADMIN__TOKEN'; do
  renders 0 talus-admin --set "$own"
done
renders 1 '{name: own, key: token}' --set adminTokenSecret=own
renders 1 '{"role":"backup"}' --set serviceAccount.annotations.role=backup
renders 1 '"identity":"true"' --set podLabels.identity=true
renders 0 hijacked --set 'podLabels.app\.kubernetes\.io/name=hijacked'
renders 2 '"name":"shared"' --set 'extraVolumes[0].name=shared,extraVolumeMounts[0].name=shared'
renders 1 '{"emptyDir":{"sizeLimit":"1Gi"},"name":"tmp"}' --set tmpVolume.emptyDir.sizeLimit=1Gi
renders 1 "metadata.labels['topology.kubernetes.io/zone']"
renders 2 example.com/rack --set zones.label=example.com/rack
renders 1 'whenUnsatisfiable: DoNotSchedule' --set zones.whenUnsatisfiable=DoNotSchedule
renders 0 TALUS_NODE__ZONE --set zones.label=
# With `helm upgrade --reuse-values`, values that the installed chart lacks are null.
renders 1 '{"emptyDir":{},"name":"tmp"}' \
  --set={adminTokenSecret,serviceAccount,podLabels,extraVolumes,extraVolumeMounts,tmpVolume,zones}=null
echo "passed: $0"
