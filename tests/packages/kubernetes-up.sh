# shellcheck shell=bash disable=SC2154 # $image is of kubernetes.sh
# Starts a Kubernetes of one machine that has $image, and four empty volumes.
k=$WORK/kubernetes
mkdir -p "$k"/{cni,pause,volumes/{1,2,3,4}}
export KUBECONFIG=$k/config HELM_CACHE_HOME=$k/helm KUBECACHEDIR=$k/cache CONTAINERD_ADDRESS=$k/containerd.sock

# PROGRAM ARGUMENT...
daemon() { "$@" &>"$k/$1.log" & }

# The address of the API's service, and of DNS, is this machine's.
host=10.96.0.1
hostname machine
ip link add outside type bridge && ip address add $host/32 dev outside && ip link set outside up
ip route add default dev outside

openssl req -x509 -newkey rsa:2048 -noenc -subj /CN=api -addext "subjectAltName=IP:$host" \
  -addext basicConstraints=CA:FALSE -keyout "$k/key" -out "$k/crt" 2>/dev/null
echo 'token,admin,admin,system:masters' >"$k/tokens"
cat >"$KUBECONFIG" <<END
clusters: [{name: it, cluster: {server: "https://$host", certificate-authority: $k/crt}}]
users: [{name: it, user: {token: token}}]
contexts: [{name: it, context: {cluster: it, user: it}}]
current-context: it
END
daemon etcd --data-dir /var/lib/etcd
daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --secure-port 443 --advertise-address $host \
  --service-cluster-ip-range $host/24 --tls-cert-file "$k/crt" --tls-private-key-file "$k/key" \
  --token-auth-file "$k/tokens" --authorization-mode RBAC --kubelet-preferred-address-types InternalIP \
  --service-account-issuer it --service-account-key-file "$k/key" --service-account-signing-key-file "$k/key"

cat >"$k/cni/pods.conflist" <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "isDefaultGateway": true,
  "ipam": {"type": "host-local", "subnet": "10.244.0.0/24"}}]}
END
cat >"$k/containerd.toml" <<END
version = 2
root = "$k/containerd"
grpc.address = "$CONTAINERD_ADDRESS"
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:latest"
restrict_oom_score_adj = true
cni = {bin_dir = "/usr/lib/cni", conf_dir = "$k/cni"}
END
daemon containerd --config "$k/containerd.toml"
cp /usr/bin/catatonit "$k/pause"
printf 'FROM scratch\nCOPY catatonit /\nENTRYPOINT ["/catatonit", "-P"]\n' >"$k/pause/Containerfile"
buildah --storage-driver vfs build --quiet --isolation chroot --tag "docker-archive:$k/pause.tar:localhost/pause" "$k/pause" >/dev/null
for archive in "$k/pause.tar" "$image"; do soon ctr --namespace k8s.io images import "$archive"; done

# The kubelet insists on these, so it is shown that they hold.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
  kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  file=$(mktemp -p "$k") && echo "${setting#*=}" >"$file"
  [[ ! -e /proc/sys/${setting%=*} ]] || mount --bind "$file" "/proc/sys/${setting%=*}"
done
cat >"$k/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix://$CONTAINERD_ADDRESS
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [$host]
clusterDomain: cluster.local
resolvConf: ""
failSwapOn: false
makeIPTablesUtilChains: false
oomScoreAdj: 0
evictionHard: {nodefs.available: 100Mi}
imageGCHighThresholdPercent: 100
END
soon kubectl get --raw /readyz
daemon kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --root-ca-file "$k/crt" --flex-volume-plugin-dir "$k/flex"
daemon kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false
daemon kubelet --kubeconfig "$KUBECONFIG" --config "$k/kubelet.yaml" --node-ip $host --volume-plugin-dir "$k/flex"
printf '. {\n kubernetes cluster.local {\n kubeconfig %s it\n }\n cache 30\n}\n' "$KUBECONFIG" >"$k/Corefile"
daemon coredns -conf "$k/Corefile"

for volume in "$k"/volumes/*; do
  kubectl create -f - >/dev/null <<END
apiVersion: v1
kind: PersistentVolume
metadata: {generateName: volume-}
spec:
  capacity: {storage: 10Gi}
  accessModes: [ReadWriteOnce]
  local: {path: $volume}
  nodeAffinity: {required: {nodeSelectorTerms: [matchExpressions: [{key: kubernetes.io/os, operator: Exists}]]}}
END
done
kubectl label namespace default pod-security.kubernetes.io/enforce=restricted >/dev/null
soon kubectl wait --for=condition=Ready node/machine
