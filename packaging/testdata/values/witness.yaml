# Two pods and a witness, with the options that change what runs.
image: {repository: lateral}
replicas: 2
witness: {enabled: true}
password: correct horse
config: [maxmemory-policy allkeys-lru, timeout 300]
extraEnv: [{name: LATERAL_LOG, value: json}]
sentinel: {enabled: true, masterName: shop}
cluster: {enabled: true, port: 7379}
metrics: {enabled: true}
networkPolicy:
  enabled: true
  clients: [{podSelector: {matchLabels: {app: web}}}]
