# Chart values for test_three_nodes.py.
ambient: {enabled: true}
agent: {resources: {requests: {cpu: 50m}}}
gateway: {resources: {requests: {cpu: 200m}}, drainSeconds: 20}
# `isthmus check` needs the servers while a worker is down.
server: {nodeSelector: {node-role.kubernetes.io/control-plane: ""}}
