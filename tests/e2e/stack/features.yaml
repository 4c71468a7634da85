# Adds the online store. Tests start the fill's Job themselves, so its schedule is almost never due.
valkey: {enabled: true, resources: {requests: {cpu: 10m}}}
seldon: {featureStore: {existingSecret: sluice-valkey}}
featureFill: {schedule: "0 0 29 2 *", resources: {requests: {cpu: 10m}}}
