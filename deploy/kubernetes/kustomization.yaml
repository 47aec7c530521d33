# `kubectl apply -k` installs three agents. It needs your image below, and a file `ticket` beside this one.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [service.yaml, statefulset.yaml]
images:
  - name: headcount
    newName: registry.example.com/headcount
secretGenerator:
  - name: headcount
    files: [ticket]
    # sidecar.yaml uses the secret by this name.
    options: {disableNameSuffixHash: true}
