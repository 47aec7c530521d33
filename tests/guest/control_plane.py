"""A Kubernetes cluster whose only node is the guest. The control plane and the name server run beside the guest."""

import base64
import json
import secrets

from images import BUSYBOX
from machines import CACHE, TIMEOUT_S, WORK, Process, eventually, shell

BIN = CACHE / "kubernetes/bin"
# Makes `kubectl` work in a script.
KUBECTL = f'kubectl() {{ {BIN}/kubectl --kubeconfig {WORK}/kubeconfig --cache-dir {WORK}/cache "$@"; }}\n'
# The guest's directory for persistent volumes.
VOLUMES = "/srv/volumes"

# Caches answers for 30 s, also "no such name", as most clusters do. Forwards nothing.
COREFILE = """.:53 {
    bind 10.0.0.1
    kubernetes cluster.local {
        kubeconfig kubeconfig test
        ttl 30
    }
    cache 30
}
"""

CONTAINERD = f"""version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{BUSYBOX}"
cni = {{ bin_dir = "/usr/lib/cni", conf_dir = "/etc/cni/net.d" }}
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
"""

BRIDGE = {"type": "bridge", "isDefaultGateway": True, "ipam": {"type": "host-local", "subnet": "10.244.0.0/24"}}

KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "clusterDNS": ["10.0.0.1"],
    "clusterDomain": "cluster.local",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
}


def kubectl(arguments, **options):
    return shell(f"{KUBECTL}kubectl {arguments}", **options)


def write_credentials():
    subject = "-subj /CN=api -addext subjectAltName=IP:10.0.0.1"
    shell(f"openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out crt {subject}")
    token, certificate = secrets.token_hex(), base64.b64encode((WORK / "crt").read_bytes()).decode()
    (WORK / "tokens").write_text(f"{token},admin,1,system:masters\n")
    server = {"server": "https://10.0.0.1:6443", "certificate-authority-data": certificate}
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "test",
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "users": [{"name": "test", "user": {"token": token}}],
        "clusters": [{"name": "test", "cluster": server}],
    }
    (WORK / "kubeconfig").write_text(json.dumps(config))


def start_servers():
    write_credentials()
    Process("etcd", BIN / "etcd", "--data-dir=etcd")
    Process(
        "apiserver",
        BIN / "kube-apiserver",
        *("--etcd-servers=http://127.0.0.1:2379", "--advertise-address=10.0.0.1", "--bind-address=10.0.0.1"),
        *("--tls-cert-file=crt", "--tls-private-key-file=key", "--token-auth-file=tokens", "--authorization-mode=RBAC"),
        *("--service-account-key-file=crt", "--service-account-signing-key-file=key", "--service-account-issuer=test"),
        *("--service-cluster-ip-range=10.96.0.0/16", "--kubelet-preferred-address-types=InternalIP"),
    )
    eventually(lambda: kubectl("get --raw /readyz"))
    common = ["--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0"]
    keys = ["--root-ca-file=crt", "--service-account-private-key-file=key", f"--flex-volume-plugin-dir={WORK}/flex"]
    Process("controllers", BIN / "kube-controller-manager", *common, *keys)
    Process("scheduler", BIN / "kube-scheduler", *common)
    (WORK / "Corefile").write_text(COREFILE)
    Process("coredns", BIN / "coredns", "-conf", "Corefile")


def add_volumes(guest, count):
    """Creates a default storage class with volumes that only root can write, like newly formatted disks."""
    default = {"storageclass.kubernetes.io/is-default-class": "true"}
    storage_class = {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": "local", "annotations": default},
        "provisioner": "kubernetes.io/no-provisioner",
    }
    items = [storage_class]
    on_guest = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["guest"]}]}
    for number in range(count):
        path = f"{VOLUMES}/{number}"
        guest.run(f"install -d -m 755 {path}")
        spec = {
            "storageClassName": "local",
            "capacity": {"storage": "1Gi"},
            "accessModes": ["ReadWriteOnce"],
            # The kubelet would not apply fsGroup to a hostPath volume.
            "local": {"path": path},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [on_guest]}},
        }
        metadata = {"name": f"local-{number}"}
        items.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec})
    kubectl("create -f -", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": items}).encode())


def start(guest):
    """Returns when the node is ready. The servers end with the PID namespace of the tests."""
    guest.put("/etc/containerd/config.toml", CONTAINERD)
    guest.put("/etc/cni/net.d/pods.conflist", json.dumps({"cniVersion": "1.0.0", "name": "pods", "plugins": [BRIDGE]}))
    guest.put("kubelet.json", json.dumps(KUBELET))
    guest.run("systemctl stop docker docker.socket; iptables -P FORWARD ACCEPT; systemctl restart containerd")
    start_servers()
    guest.put("kubeconfig", (WORK / "kubeconfig").read_text())
    guest.run("systemd-run kubelet --config=/root/kubelet.json --kubeconfig=/root/kubeconfig --node-ip=10.0.0.7")
    # Lets an agent beside the guest resolve the service and reach the pods.
    (WORK / "resolv.conf").write_text("nameserver 10.0.0.1\nsearch cluster.local\noptions ndots:5\n")
    shell("mount --bind resolv.conf /etc/resolv.conf; ip route add 10.244.0.0/24 via 10.0.0.7")
    eventually(lambda: kubectl("wait --for=condition=Ready node/guest"), TIMEOUT_S)
