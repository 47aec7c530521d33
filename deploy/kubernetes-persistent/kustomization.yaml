# `kubectl apply -k` installs the agents of ../kubernetes, each with a volume for its state file and the shared maps.
# The image and the file `ticket` are set in ../kubernetes. A running StatefulSet cannot get a volume claim.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../kubernetes]
patches:
  # With a target, the patch is skipped if ../kubernetes has no StatefulSet, as when there are only sidecars.
  - path: volume.yaml
    target: {kind: StatefulSet, name: headcount}
