# For `kubectl debug --custom`: mounts the node's volume in the debug container.
volumeMounts:
  - {name: data, mountPath: /var/lib/ottla}
workingDir: /var/lib/ottla
