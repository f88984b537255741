"""Three machines in three zones. This module stands in for the scheduler, the cluster's DNS and kube-proxy, and starts the pods."""

import os
import signal
import threading
import time
import traceback
from collections.abc import Callable

from lab.containers import Door, World
from lab.kubernetes.control import API, CORE, GATEWAY, NAMESPACE, ControlPlane, Object
from lab.kubernetes.pod import Pod

ZONES = ("east", "north", "west")
DOMAIN = f"{NAMESPACE}.svc.cluster.local"


def in_background(work: Callable[[], None]) -> None:
    """An exception in `work` ends the proof."""
    def guarded() -> None:
        try:
            work()
        except Exception:
            traceback.print_exc()
            os.kill(os.getpid(), signal.SIGTERM)
    threading.Thread(target=guarded, daemon=True).start()


class Machines:
    def __init__(self, world: World, plane: ControlPlane) -> None:
        self.world, self.plane = world, plane
        #: Every pod that was ever started, by its uid. Each has an IP address of its own.
        self.pods: dict[str, Pod] = {}
        self.doors = {443: Door(443, API, GATEWAY)}
        for zone in ZONES:
            plane.call("POST", "/api/v1/nodes", {"metadata": {"name": f"machine-{zone}", "labels": {"topology.kubernetes.io/zone": zone}}})
        in_background(self.run)

    def newest(self, prefix: str) -> Pod:
        return [pod for pod in list(self.pods.values()) if pod.name.startswith(prefix)][-1]

    def run(self) -> None:
        while True:
            manifests = {one["metadata"]["uid"]: one for one in self.plane.call("GET", f"{CORE}/pods")["items"]}
            for uid, manifest in manifests.items():
                if uid not in self.pods:
                    self.pods[uid] = self.start(manifest["metadata"])
            for uid, pod in self.pods.items():
                if uid not in manifests or "deletionTimestamp" in manifests[uid]["metadata"]:
                    pod.is_deleted.set()
            self.route()
            time.sleep(0.2)

    def start(self, metadata: Object) -> Pod:
        name, zone = metadata["name"], ZONES[int(metadata["labels"].get("apps.kubernetes.io/pod-index", 0)) % len(ZONES)]
        self.plane.call("POST", f"{CORE}/pods/{name}/binding", {"metadata": {"name": name}, "target": {"name": f"machine-{zone}"}})
        pod = Pod(self.plane, self.plane.call("GET", f"{CORE}/pods/{name}"), self.world.container(name, is_known=False), self.world.work / "claims")
        in_background(pod.run)
        return pod

    def route(self) -> None:
        """Makes host names and node ports lead to the endpoints that Kubernetes has selected for each Service."""
        services = {one["metadata"]["name"]: one["spec"] for one in self.plane.call("GET", f"{CORE}/services")["items"]}
        hosts = "127.0.0.1 localhost\n"
        for part in self.plane.call("GET", f"/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices")["items"]:
            service = part["metadata"]["labels"]["kubernetes.io/service-name"]
            for endpoint in part["endpoints"] or []:
                if service not in services or not endpoint["conditions"]["ready"]:
                    continue
                [address] = endpoint["addresses"]
                hosts += f"{address} {'.'.join(filter(None, [endpoint.get('hostname'), service, DOMAIN]))}\n"
                if port := services[service]["ports"][0].get("nodePort"):
                    target = (address, part["ports"][0]["port"])
                    if port not in self.doors:
                        self.doors[port] = Door(port, target, GATEWAY)
                    self.doors[port].inner = target
        # The file is mounted into the pods, so it is overwritten in place, and is never empty in between.
        with self.world.names.open("r+") as file:
            file.write(hosts)
            file.truncate()
