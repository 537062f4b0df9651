"""A Kubernetes cluster in the suite's own network.

etcd, the API server, the controller manager, the scheduler, kubectl and Helm are the real programs (`control_plane.py`).
Stand-ins run the pods (`kubelet.py`), and supply DNS, Services and volumes (`addons.py`). `release.py` joins them for a test.
The logs of all programs and pods stay in target/packaging/kube.
"""
