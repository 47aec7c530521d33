apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: headcount
spec:
  template:
    spec:
      securityContext:
        # Lets the agent's user write to the volume.
        fsGroup: 65532
        # Otherwise each start of a pod would change the mode of the agent's files from 0600 to 0660.
        fsGroupChangePolicy: OnRootMismatch
      containers:
        - name: headcount
          env:
            # Not --state, because a patch would replace the whole list of arguments.
            - {name: HEADCOUNT_STATE, value: /var/lib/headcount/state}
          volumeMounts:
            - {name: state, mountPath: /var/lib/headcount}
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        # Uses the default storage class. To choose another class, add storageClassName.
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
