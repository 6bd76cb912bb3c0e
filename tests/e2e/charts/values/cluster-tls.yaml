# TLS everywhere, users, zones, and a cluster secret that is being introduced.
tls: {secretName: vt-tls}
auth: {secretName: vt-auth, operatorSecretName: vt-operator}
cluster: {secretName: vt-cluster, secretOptional: true}
vtinsert: {vmServiceScrape: {enabled: true, useServiceMonitor: true}}
vtstorage: {zoneLabel: topology.kubernetes.io/zone, vmServiceScrape: {enabled: true}}
