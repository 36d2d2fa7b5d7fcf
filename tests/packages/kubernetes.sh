#!/usr/bin/env bash
# The chart in a real Kubernetes of one machine: pods lose their volumes, all move at once, come and go.
#
#   tests/packages/kubernetes.sh BINARY IMAGE_ARCHIVE
#
# Kubernetes, CoreDNS and Helm are on the PATH. There is no kube-proxy: pods are asked at their own addresses.
. tests/packages/common.sh
image=$(realpath "${2:?the archive of an image}")
confine
. tests/packages/kubernetes-up.sh
trap '(($? == 0)) || { kubectl get pods -o wide; kubectl get events | tail; kubectl logs -l app.kubernetes.io/name=talus --prefix; }' EXIT

export REDISCLI_AUTH=password
pods() { kubectl get pods -o "jsonpath={.items[*].$1}"; }
ask() { redis-cli -h "$(kubectl get pod "talus-$1" -o 'jsonpath={.status.podIP}')" "${@:2}"; }
cluster() { kubectl exec talus-0 -- talus cluster "$@"; }
ids() { cluster status -o json | jq -c '[.cluster, .members[].id]'; }
chart() { helm upgrade --install --reuse-values --force-conflicts talus conf/kubernetes "$@" >/dev/null; }
running() { kubectl get pods -o json | jq '[.items[] | select(.status.containerStatuses[0].started and (.metadata.deletionTimestamp | not))] | length'; }

# COUNT: so many pods run, all vote, there is no other member, and each has the data
await_whole() {
  soon says "$1 $1" kubectl get statefulset talus -o 'jsonpath={.status.replicas} {.status.readyReplicas}'
  soon says "[\"healthy\",$1,$1]" eval "cluster status -o json | jq -c '[.health, .quorum.voters, (.members | length)]'"
  for ((pod = 0; pod < $1; pod++)); do soon says hello ask $pod GET greeting; done
}

# COUNT
scale() { kubectl scale statefulset talus --replicas="$1" >/dev/null; }

# Pauses the cluster.
stop_all() { scale 0 && kubectl wait --for=delete pods --all --timeout=3m >/dev/null; }

echo "three pods found one cluster"
kubectl create secret generic talus --from-literal=password=$REDISCLI_AUTH --from-literal=cluster-secret="$(openssl rand -hex 32)"
# Four pods on two busy cores.
chart --wait --set spreadOver=,resources.requests.cpu=400m \
  --set 'settings.raft\.election_timeout_min_ms=2000,settings.raft\.election_timeout_max_ms=4000'
soon says OK ask 1 SET greeting hello
await_whole 3
members=$(ids)
says 'password is wrong' cluster status --user unknown
token() { kubectl get secret talus-admin -o 'jsonpath={.data.token}'; }
first_token=$(token)

echo "one at a time is restarted, and stays the member that it was"
chart --set 'settings.log\.slow_entries_max=7'
until kubectl rollout status statefulset talus --timeout=2s &>/dev/null; do
  (($(running) >= 2 && SECONDS < 900))
done
says 7 ask 0 CONFIG GET slowlog-max-len
await_whole 3
[[ $(ids) == "$members" && $(token) == "$first_token" ]]

echo "all come back at other addresses"
addresses=$(pods status.podIP)
kubectl delete pods --all >/dev/null
await_whole 3
[[ $(ids) == "$members" && $(pods status.podIP) != "$addresses" ]]

echo "the first has lost its volume and is alone: it founds nothing, and is replaced once the others are there"
stop_all
find "$(kubectl get pv "$(kubectl get pvc data-talus-0 -o 'jsonpath={.spec.volumeName}')" -o 'jsonpath={.spec.local.path}')" -mindepth 1 -delete
scale 1
soon says 'cannot join yet' kubectl logs talus-0
says 'is empty' ask 0 GET greeting
scale 3
await_whole 3
[[ $(ids) != "$members" && $(ids) == "${members%%,*}"* ]]

echo "two leave at once, and come back to their old volumes with one more"
chart --set replicas=1
await_whole 1
chart --set replicas=4
await_whole 4
cluster digest >/dev/null

echo "no two are evicted"
evict() { kubectl create --raw "/api/v1/namespaces/default/pods/$1/eviction" -f - <<<"{\"apiVersion\": \"policy/v1\", \"kind\": \"Eviction\", \"metadata\": {\"name\": \"$1\"}}"; }
soon says Success evict talus-1
says 'disruption budget' evict talus-2
