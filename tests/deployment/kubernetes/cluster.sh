#!/bin/bash
# Usage: cluster.sh FOLDER COMMAND...
# Starts a Kubernetes of one machine from what prepare.sh has put into FOLDER, runs COMMAND inside, and removes the cluster.
# Inside, kubectl, helm and the names of services work, and there is no route out. The cluster has its own network, mounts,
# processes and cgroups, and writes only to FOLDER. Needs root, cgroup v1 and ip. With IP_VERSION=6, it has only IPv6.
set -euo pipefail
CONTROLLERS="cpu cpuacct cpuset memory devices freezer blkio pids name=systemd"
if [ "${IP_VERSION:-4}" = 6 ]; then
    IP=fd00:244::1 URL_HOST=[fd00:244::1] PODS=fd00:244::/64 SERVICES=fd00:96::/120 API_SERVICE=fd00:96::1
else
    IP=10.244.0.1 URL_HOST=10.244.0.1 PODS=10.244.0.0/24 SERVICES=10.96.0.0/24 API_SERVICE=10.96.0.1
fi
VOLUMES=60 # A volume that a test has used or lost is never used again.

if [ "$1" != --inside ]; then
    FOLDER=$(realpath "$1")
    export FOLDER PATH=$FOLDER/conda/bin:$FOLDER/deb/usr/bin:$FOLDER/deb/usr/sbin:$PATH:/usr/sbin
    shift
    # Each group is a child of the present one, whose limits so go on applying.
    groups=()
    trap 'sleep 3; [ ${#groups[@]} = 0 ] || find "${groups[@]}" -depth -type d -exec rmdir {} +' EXIT
    for controller in $CONTROLLERS; do
        present=$(awk -F: -v name="$controller" '$2 == name {print $3}' /proc/self/cgroup)
        if [ -z "$present" ]; then
            echo "the cluster needs cgroup v1 with a hierarchy of its own for $controller" >&2
            exit 1
        fi
        group=/sys/fs/cgroup/${controller#name=}$present/anel-kubernetes-$$
        mkdir "$group"
        groups+=("$group")
        case $controller in
            cpuset) for each in cpus mems; do cat "$group/../cpuset.$each" >"$group/cpuset.$each"; done ;;
            cpu) echo 4096 >"$group/cpu.shares" ;; # The weight of four processes.
        esac
    done
    (
        for group in "${groups[@]}"; do echo $BASHPID >"$group/cgroup.procs"; done
        exec unshare --net --mount --pid --cgroup --uts --ipc --fork --kill-child --mount-proc bash "$0" --inside "$@"
    )
    exit
fi

shift
rm -rf "$FOLDER/state"
mkdir -p "$FOLDER"/state/{lib,log,cni,pki}
pushd "$FOLDER/state" >/dev/null

hostname machine
mount -t sysfs -o ro sysfs /sys
mount -t tmpfs tmpfs /sys/fs/cgroup
mount -t tmpfs tmpfs /run
for controller in $CONTROLLERS; do
    mkdir "/sys/fs/cgroup/${controller#name=}"
    mount -t cgroup -o "$controller" cgroup "/sys/fs/cgroup/${controller#name=}"
done
mount --bind lib /var/lib
mount --bind log /var/log
mount --bind ../ld.so.cache /etc/ld.so.cache
# The kubelet would change these for the whole machine. It is shown files instead, and told to change nothing.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1; do
    file=$(mktemp -p .)
    echo "${setting#*=}" >"$file"
    mount --bind -o ro "$file" "/proc/sys/${setting%=*}"
done
echo "nameserver $IP
search svc.cluster.local cluster.local
options ndots:5" >resolv.conf
mount --bind resolv.conf /etc/resolv.conf
mount --make-rshared /

ip link set lo up
ip link add cni0 address 02:00:00:00:00:01 type bridge
ip address add "$IP/${PODS#*/}" dev cni0 $([[ $IP != *:* ]] || echo nodad)
ip link set cni0 up
ip route add $SERVICES dev cni0

cat >cni/10.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0", "isDefaultGateway": true,
 "hairpinMode": true, "ipam": {"type": "host-local", "subnet": "$PODS"}}]}
END
cat >containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
restrict_oom_score_adj = true # Protection from the OOM killer would need CAP_SYS_RESOURCE.
disable_apparmor = true
cni = {bin_dir = "$FOLDER/deb/usr/lib/cni", conf_dir = "$PWD/cni"}
END
cat >kubelet.yaml <<END
kind: KubeletConfiguration
apiVersion: kubelet.config.k8s.io/v1beta1
address: "$IP"
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
cgroupDriver: cgroupfs
clusterDNS: ["$IP"]
clusterDomain: cluster.local
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
evictionHard: {nodefs.available: 1Gi}
failCgroupV1: false
failSwapOn: false
imageGCHighThresholdPercent: 100
makeIPTablesUtilChains: false
maxOpenFiles: $(ulimit -Hn)
oomScoreAdj: 0
protectKernelDefaults: true
resolvConf: ""
volumePluginDir: $PWD/plugins
END
export KUBECONFIG=$PWD/kubeconfig KUBECACHEDIR=$PWD/cache HELM_{CACHE,CONFIG,DATA}_HOME=$PWD/helm
token=$(openssl rand -hex 16)
echo "$token,admin,1,system:masters" >tokens.csv
openssl genrsa -out accounts.key 2048 2>/dev/null
# Like that of MicroK8s, this authority lacks the extension keyUsage, which Python 3.13 demands by default.
certify() { openssl req -x509 -newkey rsa:2048 -noenc -subj "/CN=$1" -keyout "pki/$1.key" -out "pki/$1.crt" "${@:2}" 2>>log/openssl.log; }
certify ca
certify apiserver -CA pki/ca.crt -CAkey pki/ca.key -addext basicConstraints=CA:FALSE -addext "subjectAltName=IP:$IP,IP:$API_SERVICE"
install -m 600 /dev/stdin kubeconfig <<END
apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: test}}]
users: [{name: test, user: {token: "$token"}}]
clusters: [{name: test, cluster: {server: "https://$URL_HOST:6443", certificate-authority: $PWD/pki/ca.crt}}]
END
cat >Corefile <<END
.:53 {
    bind $IP
    kubernetes cluster.local in-addr.arpa ip6.arpa {
        kubeconfig $KUBECONFIG test
    }
}
END

start() { "$@" >"log/$1.log" 2>&1 & }
await() {
    for _ in $(seq 300); do
        "$@" >/dev/null 2>&1 && return
        sleep 1
    done
    echo "gave up on: $*; the logs are in $PWD/log" >&2
    return 1
}
start etcd --data-dir etcd --unsafe-no-fsync
start containerd --config containerd.toml
start kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address $IP --advertise-address $IP \
    --tls-cert-file pki/apiserver.crt --tls-private-key-file pki/apiserver.key \
    --token-auth-file tokens.csv --authorization-mode RBAC --service-cluster-ip-range $SERVICES \
    --service-account-{key,signing-key}-file=accounts.key --service-account-issuer test --kubelet-preferred-address-types InternalIP
await ctr version
for image in "$FOLDER"/*.tar; do ctr -n k8s.io images import "$image" >/dev/null; done
await kubectl get --raw /readyz
start kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 \
    --service-account-private-key-file accounts.key --root-ca-file pki/ca.crt --flex-volume-plugin-dir plugins
start kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0
start kubelet --kubeconfig kubeconfig --config kubelet.yaml --node-ip $IP
start kube-proxy --kubeconfig kubeconfig --proxy-mode nftables --masquerade-all --oom-score-adj 0 \
    --conntrack-max-per-core 0 --conntrack-tcp-timeout-{established,close-wait}=0
start coredns -conf Corefile

for number in $(seq $VOLUMES); do
    mkdir "disk$number"
    cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: disk$number}
spec:
  capacity: {storage: 20Gi}
  accessModes: [ReadWriteOnce]
  local: {path: $PWD/disk$number}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}
END
done | kubectl create -f - >/dev/null
await kubectl wait --for condition=Ready node/machine --timeout 1s
await sh -c "nft list ruleset | grep -qF $API_SERVICE"
await kubectl get serviceaccount default
kubectl get nodes -o wide

popd >/dev/null
ANEL_TEST_CLUSTER=$FOLDER "$@"
