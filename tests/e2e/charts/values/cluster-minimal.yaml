# One replica of each component, and no optional objects.
replicationFactor: 1
serviceAccount: {create: false}
vtinsert: {replicaCount: 1, podDisruptionBudget: {enabled: false}, otlpGRPCPort: 0}
vtselect: {replicaCount: 1, podDisruptionBudget: {enabled: false}}
vtstorage: {replicaCount: 1, podDisruptionBudget: {enabled: false}, persistentVolume: {enabled: false}}
