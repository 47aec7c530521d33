"""The overlay, its base and the sidecar on a real kubelet."""

import json

import control_plane
import images
import pytest
from control_plane import KUBECTL, VOLUMES, kubectl
from machines import RELEASE, TIMEOUT_S, WORK, Peer, Process, eventually, shell
from manual import blocks

_, BUILD, APPLY = blocks("deploy/README.md", "Kubernetes")
(ADD_SIDECAR,) = blocks("deploy/README.md", "Sidecars")
IMAGE = "IMAGE=localhost/team/headcount\n"
PODS = {"headcount-0", "headcount-1", "headcount-2"}

# There is no registry, so a push hands the image to the kubelet's containerd.
DOCKER = """docker() {
    if [ "$1" = push ]; then command docker save "$2" | ctr -n k8s.io images import -; else command docker "$@"; fi
}
"""

# Docker exists only in the guest. Beside it, `docker run --rm IMAGE` runs the binary that the image was built from.
DOCKER_RUN = 'docker() { ./headcount "${@:4}"; }\n'


@pytest.fixture(scope="module")
def applied(guest):
    """What the manual's installation has printed."""
    (tarball,) = WORK.glob("*.tar.gz")
    guest.run("mkdir release; tar -xz -C release --strip-components=1", input=tarball.read_bytes())
    guest.run("systemctl start docker")
    images.load_runtime(guest)
    images.load_busybox(guest)
    guest.run(f"cd release\n{DOCKER}{IMAGE}{BUILD}docker push {images.BUSYBOX}")
    control_plane.start(guest)
    control_plane.add_volumes(guest, len(PODS))
    state = '{.metadata.name},{.status.podIP},{.status.containerStatuses[0].state.waiting.reason}{"\\n"}'
    Process("pods", "bash", "-c", f"{KUBECTL}kubectl get pods --watch -o jsonpath='{state}'")
    return shell(KUBECTL + DOCKER_RUN + IMAGE + APPLY, cwd=RELEASE)


@pytest.fixture
def peer(applied):
    peer = Peer("peer", 5, RELEASE / "deploy/kubernetes/ticket")
    eventually(lambda: peer.alive() == PODS | {"peer"})
    yield peer
    peer.stop()


def addresses(peer):
    members = peer.members()
    return {members[name]["address"] for name in PODS}


def wait_for_rollout(name):
    kubectl(f"rollout status {name} --timeout={TIMEOUT_S - 10}s")


def scale(replicas):
    kubectl(f"scale statefulset headcount --replicas={replicas}")
    if replicas == 0:
        eventually(lambda: kubectl("get pods -l headcount=member -o name") == "")
    else:
        wait_for_rollout("statefulset/headcount")


def test_a_cold_start_does_not_wait_for_the_cache_of_the_name_server(applied, peer):
    assert "this node" in applied
    updates = [line.split(",") for line in (WORK / "pods.log").read_text().splitlines()]
    for pod in PODS:
        # An emulated agent starts slowly, and may find the name in any case. On real hardware this order decides.
        waits = next(waiting for name, address, waiting in updates if name == pod and address)
        assert waits, f"the agent of {pod} has started before its address was published"
        assert "does not resolve" not in kubectl(f"logs {pod}")


def test_a_rolling_restart_is_no_failure(peer):
    before = addresses(peer)
    kubectl("rollout restart statefulset/headcount")
    wait_for_rollout("statefulset/headcount")
    eventually(lambda: peer.alive() == PODS | {"peer"} and not addresses(peer) & before)
    assert (peer.count("left"), peer.count("failed")) == (3, 0)


def test_a_killed_agent_returns(guest, peer):
    guest.run("kill -KILL $(pgrep --full '^/usr/local/bin/headcount agent --name=headcount-1')")
    eventually(lambda: peer.count("failed") == 1)
    eventually(lambda: peer.alive() == PODS | {"peer"})
    eventually(lambda: kubectl("get pod headcount-1 -o jsonpath={.status.containerStatuses[0].restartCount}") == "1")


def test_a_sidecar_serves_only_while_its_application_is_ready(peer):
    # The application passes the check while the file `health` exists, and needs 10 s to finish its work.
    application = 'mkdir /www; httpd -p 8080 -h /www; trap \\"sleep 10; exit\\" TERM; sleep inf & wait'
    kubectl(f'create deployment orders --replicas=0 --image={images.BUSYBOX} -- sh -c "{application}"')
    shell(
        f"sed -i 's/# - --check/- --check/' deploy/kubernetes/sidecar.yaml\n{KUBECTL}{IMAGE}{ADD_SIDECAR}", cwd=RELEASE
    )
    kubectl("scale deployment orders --replicas=1")
    wait_for_rollout("deployment/orders")
    pod = kubectl("get pods -l app=orders -o jsonpath={.items[0].metadata.name}")

    def is_serving():
        return pod in {member["name"] for member in json.loads(peer.ask("members", "--serving", "--json"))["members"]}

    eventually(lambda: pod in peer.alive())
    assert not is_serving()
    for command, serves in (("touch", True), ("rm", False), ("touch", True)):
        kubectl(f"exec {pod} -c busybox -- {command} /www/health")
        eventually(lambda serves=serves: is_serving() == serves)

    kubectl("delete deployment orders --wait=false")
    eventually(lambda: peer.members()[pod]["serving"] == "draining")
    eventually(lambda: peer.members()[pod]["status"] == "left")
    assert peer.count("failed") == 0


def test_an_application_of_another_user_keeps_its_session_in_the_sidecar(peer):
    kubectl(f"create deployment billing --replicas=0 --image={images.BUSYBOX}")
    user = {"spec": {"template": {"spec": {"securityContext": {"runAsUser": 1000}}}}}
    kubectl(f"patch deployment billing --patch '{json.dumps(user)}'")
    shell(KUBECTL + IMAGE + ADD_SIDECAR.replace("orders", "billing"), cwd=RELEASE)
    kubectl("scale deployment billing --replicas=1")
    wait_for_rollout("deployment/billing")
    pod = kubectl("get pods -l app=billing -o jsonpath={.items[0].metadata.name}")
    application = f"exec --stdin {pod} -c busybox --"
    assert kubectl(f"{application} id -u") == "1000"

    body = '{"ttl": "5m"}'
    request = f"PUT /v1/sessions/worker HTTP/1.0\r\nContent-Length: {len(body)}\r\n\r\n{body}"
    # nc closes its sending side at the end of its input, which would cancel the request.
    client = "sh -c '(busybox cat; sleep 10) | nc 127.0.0.1 7947'"
    for _ in ("start", "renewal"):
        answer = kubectl(f"{application} {client}", input=request.encode())
        assert answer.split()[1].startswith("20"), answer
        eventually(lambda: any(name.endswith("worker") for name in peer.alive()))
    kubectl("delete deployment billing")


def test_the_sidecar_adds_45_seconds_to_the_grace_period_in_one_rollout(applied):
    def seconds_and_revisions():
        fields = "{.spec.template.spec.terminationGracePeriodSeconds} {.metadata.generation}"
        return tuple(map(int, kubectl(f"get deployment slow -o 'jsonpath={fields}'").split()))

    def add_sidecar():
        shell(KUBECTL + IMAGE + ADD_SIDECAR.replace("orders", "slow"), cwd=RELEASE)

    kubectl(f"create deployment slow --replicas=0 --image={images.BUSYBOX}")
    add_sidecar()
    assert seconds_and_revisions() == (75, 2)
    grace_period = {"spec": {"template": {"spec": {"terminationGracePeriodSeconds": 600}}}}
    kubectl(f"patch deployment slow --patch '{json.dumps(grace_period)}'")
    add_sidecar()
    assert seconds_and_revisions() == (645, 4)
    add_sidecar()
    assert seconds_and_revisions() == (690, 5)
    kubectl("patch deployment slow --patch-file deploy/kubernetes/sidecar.yaml", cwd=RELEASE)
    assert seconds_and_revisions() == (690, 5)
    kubectl("delete deployment slow")


def test_the_cluster_forms_again_with_its_maps_after_scaling_to_zero(guest, applied):
    kubectl("exec headcount-0 -- headcount state set --map settings three kept")
    scale(0)
    scale(3)
    for pod in PODS:
        eventually(lambda pod=pod: kubectl(f"exec {pod} -- headcount wait --members 3 --timeout 20s"))
        assert kubectl(f"exec {pod} -c headcount -- headcount state get --map settings three") == "kept"
    assert guest.run(f"stat --format=%a {VOLUMES}/*/state.maps").split() == ["600"] * 3


def test_one_pod_has_the_maps_after_scaling_to_zero(applied):
    kubectl("exec headcount-0 -- headcount state set --map settings one kept")
    scale(0)
    scale(1)
    for key in ("three", "one"):
        assert kubectl(f"exec headcount-0 -c headcount -- headcount state get --map settings {key}") == "kept"


def test_the_base_runs_without_volumes_and_cannot_get_the_overlay(applied):
    kubectl("delete statefulset headcount --cascade=foreground")
    kubectl("apply -k deploy/kubernetes", cwd=RELEASE)
    wait_for_rollout("statefulset/headcount")
    eventually(lambda: kubectl("exec headcount-0 -- headcount wait --members 3 --timeout 20s"))
    assert kubectl("exec headcount-0 -- headcount state list --map settings").count("kept") == 0
    assert "Forbidden" in kubectl("apply -k deploy/kubernetes-persistent", cwd=RELEASE, fails=True)
    kubectl("apply -k deploy/kubernetes", cwd=RELEASE)
